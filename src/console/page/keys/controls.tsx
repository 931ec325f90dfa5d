/** Small controls that several parts of the key browser have. */
import { useLayoutEffect, useState } from "preact/hooks";
import { bytesOfText } from "../bytes.ts";

/** A text box that acts on Enter, and when it has been emptied. */
export function SearchBox(props: { label: string; value?: string; onEnter(bytes: string): void }) {
  const [text, setText] = useState(props.value ?? "");
  useLayoutEffect(() => setText(props.value ?? ""), [props.value]);
  const enter = (event: Event) => {
    event.preventDefault();
    props.onEnter(bytesOfText(text));
  };
  const change = ({ currentTarget: { value } }: { currentTarget: HTMLInputElement }) => {
    setText(value);
    if (value === "") props.onEnter("");
  };
  return (
    <form class="keys-search" onSubmit={enter}>
      <input
        type="search"
        aria-label={props.label}
        placeholder={props.label}
        spellcheck={false}
        autocomplete="off"
        autocapitalize="off"
        value={text}
        onInput={change}
      />
    </form>
  );
}

interface ChoiceProps {
  readonly label: string;
  readonly choices: readonly string[];
  readonly index: number;
  onChange(index: number): void;
}

export function Choice({ label, choices, index, onChange }: ChoiceProps) {
  return (
    <select
      aria-label={label}
      value={index}
      onChange={(event) => onChange(event.currentTarget.selectedIndex)}
    >
      {choices.map((text, at) => (
        <option key={text} value={at}>
          {text}
        </option>
      ))}
    </select>
  );
}

interface SwitchProps<Value extends string> {
  readonly label: string;
  readonly choices: readonly Value[];
  readonly value: Value;
  onChange(value: NoInfer<Value>): void;
}

export function ViewSwitch<Value extends string>(props: SwitchProps<Value>) {
  return (
    <fieldset class="keys-switch" aria-label={props.label}>
      {props.choices.map((each) => (
        <button
          key={each}
          type="button"
          aria-pressed={each === props.value}
          onClick={() => props.onChange(each)}
        >
          {each}
        </button>
      ))}
    </fieldset>
  );
}
