/** The form that asks for user and password. */
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { CallError, messageOf } from "./api.ts";
import type { ConsoleLink } from "./link.ts";
import { Button, Notice } from "./ui/parts.tsx";

const WRONG = "The user name or the password is wrong, or the user is disabled.";
const COLON = "HTTP cannot carry a user name with a colon. Log in as another user.";

export function LoginForm({ link }: { readonly link: ConsoleLink }) {
  const [error, setError] = useState<string>();
  const [isBusy, setBusy] = useState(false);
  const name = useRef<HTMLInputElement>(null);
  const password = useRef<HTMLInputElement>(null);
  // A plain effect runs a frame later, and could take the focus from the password.
  useLayoutEffect(() => name.current!.focus(), []);
  const submit = async () => {
    if (name.current!.value.includes(":")) return setError(COLON);
    setBusy(true);
    try {
      await link.logIn(name.current!.value, password.current!.value);
    } catch (failure) {
      setError(failure instanceof CallError && failure.status === 401 ? WRONG : messageOf(failure));
      setBusy(false);
      password.current?.select();
    }
  };
  return (
    <main class="login">
      <form
        class="card stack"
        onSubmit={(event) => {
          event.preventDefault();
          if (!isBusy) void submit();
        }}
      >
        <h1 class="brand">
          <img src="icon.svg" alt="" width="28" height="28" /> Log in to dkv
        </h1>
        <p class="muted">The console at {location.host} acts with the rights of this user.</p>
        {error !== undefined && <Notice tone="bad">{error}</Notice>}
        {error === undefined && link.loginReason && <Notice tone="warn">{link.loginReason}</Notice>}
        <label class="field">
          User
          <input
            ref={name}
            placeholder="default"
            autocomplete="username"
            autocapitalize="off"
            spellcheck={false}
          />
        </label>
        <label class="field">
          Password
          <input ref={password} type="password" autocomplete="current-password" />
        </label>
        <Button type="submit" kind="primary">
          Log in
        </Button>
      </form>
    </main>
  );
}
