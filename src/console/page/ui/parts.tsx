/** The parts that all pages are made of. style.css has their look, and classes for layout and forms. */
import type { ComponentChildren, ComponentProps } from "preact";
import { useId, useLayoutEffect, useRef } from "preact/hooks";

export type Tone = "ok" | "warn" | "bad" | "neutral";

interface PartProps {
  readonly class?: string | undefined;
  readonly children?: ComponentChildren;
}

const classes = (...names: (string | undefined)[]) => names.filter(Boolean).join(" ");

/** `actions` stand beside the title. */
export function Card(
  props: PartProps & { readonly title?: ComponentChildren; readonly actions?: ComponentChildren },
) {
  const { title, actions, children } = props;
  return (
    <section class={classes("card", props.class)}>
      {(title !== undefined || actions !== undefined) && (
        <div class="card-head">
          {title !== undefined && <h2>{title}</h2>}
          {actions !== undefined && <div class="row">{actions}</div>}
        </div>
      )}
      {children}
    </section>
  );
}

type ButtonProps = Omit<ComponentProps<"button">, "class"> &
  PartProps & { readonly kind?: "primary" | "danger" | "quiet" | undefined };

export function Button({ kind, class: own, ...rest }: ButtonProps) {
  return <button type="button" {...rest} class={classes("button", kind, own)} />;
}

export function Badge(props: PartProps & { readonly tone?: Tone; readonly title?: string }) {
  const { tone = "neutral", title, children } = props;
  return (
    <span class={classes("badge", tone, props.class)} title={title}>
      {children}
    </span>
  );
}

const SIGNS: Readonly<Record<Tone, string>> = { ok: "✓", warn: "!", bad: "✕", neutral: "i" };

/** A message that screen readers announce. */
export function Notice({
  tone = "neutral",
  children,
  ...props
}: PartProps & { readonly tone?: Tone }) {
  return (
    <div class={classes("notice", tone, props.class)} role={tone === "bad" ? "alert" : "status"}>
      <span class="notice-sign" aria-hidden="true">
        {SIGNS[tone]}
      </span>
      <div>{children}</div>
    </div>
  );
}

export function Empty({ children }: PartProps) {
  return <p class="empty">{children}</p>;
}

/** A table that scrolls sideways in a narrow window. Its children are `<thead>` and `<tbody>`. */
export function Table({ label, children, ...props }: PartProps & { readonly label: string }) {
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard has to be able to scroll it.
    <section class="table-scroll" aria-label={label} tabIndex={0}>
      <table class={classes("table", props.class)}>{children}</table>
    </section>
  );
}

interface DialogProps extends PartProps {
  readonly title: ComponentChildren;
  /** The buttons at the bottom. */
  readonly actions?: ComponentChildren;
  /** Called for Escape. */
  onClose(): void;
}

/** A modal dialog, open as long as it is rendered. The focus returns to where it was. */
export function Dialog({ title, actions, onClose, children, ...props }: DialogProps) {
  const dialog = useRef<HTMLDialogElement>(null);
  const titleId = useId();
  useLayoutEffect(() => {
    const element = dialog.current!;
    element.showModal();
    return () => element.close();
  }, []);
  return (
    <dialog
      ref={dialog}
      class={classes("dialog", props.class)}
      aria-labelledby={titleId}
      onCancel={(event) => {
        event.preventDefault();
        onClose();
      }}
    >
      <div class="stack">
        <h2 id={titleId}>{title}</h2>
        {children}
        {actions !== undefined && <div class="row end">{actions}</div>}
      </div>
    </dialog>
  );
}

interface ConfirmProps extends Omit<DialogProps, "actions"> {
  /** The text of the button that confirms. */
  readonly action: string;
  onConfirm(): void;
}

/** A question before a step that cannot be undone. Cancel has the focus. */
export function Confirm({ action, onConfirm, ...dialog }: ConfirmProps) {
  const confirm = () => {
    onConfirm();
    dialog.onClose();
  };
  const actions = (
    <>
      <Button onClick={dialog.onClose}>Cancel</Button>
      <Button kind="danger" onClick={confirm}>
        {action}
      </Button>
    </>
  );
  return <Dialog {...dialog} actions={actions} />;
}
