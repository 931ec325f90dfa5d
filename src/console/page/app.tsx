/** The frame of the console: the login, the top bar, and the page that the URL's hash names, as in `#/keys?db=1`. */
import type { ComponentType } from "preact";
import { useEffect, useErrorBoundary, useRef, useState } from "preact/hooks";
import type { ConsoleSession } from "../api/answers.ts";
import { ActionsPage } from "./actions/actions-page.tsx";
import { messageOf, SessionContext } from "./api.ts";
import { showBytes } from "./bytes.ts";
import { ClientsPage } from "./clients/clients-page.tsx";
import { CommandLinePage } from "./command-line/command-line-page.tsx";
import { KeysPage } from "./keys/keys-page.tsx";
import { type ConsoleLink, useLink } from "./link.ts";
import { LoginForm } from "./login.tsx";
import { OverviewPage } from "./overview/overview-page.tsx";
import { SearchPage } from "./search/search-page.tsx";
import { SlowLogPage } from "./slowlog/slowlog-page.tsx";
import { switchTheme, useTheme } from "./theme.ts";
import { Button, Empty, Notice } from "./ui/parts.tsx";

interface PageEntry {
  readonly path: string;
  readonly title: string;
  readonly Page: ComponentType;
}

/** In the order of the tabs. The first is the start page. */
const PAGES: readonly PageEntry[] = [
  // Data and cluster.
  { path: "overview", title: "Overview", Page: OverviewPage },
  { path: "keys", title: "Keys", Page: KeysPage },
  { path: "search", title: "Search", Page: SearchPage },
  { path: "actions", title: "Actions", Page: ActionsPage },

  // Tools.
  { path: "slowlog", title: "Slow log", Page: SlowLogPage },
  { path: "clients", title: "Clients", Page: ClientsPage },
  { path: "command-line", title: "Command line", Page: CommandLinePage },
];

const pageOfHash = (): PageEntry =>
  PAGES.find(({ path }) => path === /^#\/([^?/]*)/.exec(location.hash)?.[1]) ?? PAGES[0]!;

function usePage(): PageEntry {
  const [page, setPage] = useState(pageOfHash);
  useEffect(() => {
    const update = () => setPage(pageOfHash());
    addEventListener("hashchange", update);
    update();
    return () => removeEventListener("hashchange", update);
  }, []);
  return page;
}

function ThemeSwitch() {
  const other = useTheme() === "dark" ? "light" : "dark";
  const label = `Switch to the ${other} theme`;
  return (
    <Button kind="quiet" aria-label={label} title={label} onClick={switchTheme}>
      <svg width="16" height="16" viewBox="0 0 16 16" aria-hidden="true">
        <circle cx="8" cy="8" r="6.25" fill="none" stroke="currentColor" stroke-width="1.5" />
        <path d="M8 2a6 6 0 0 1 0 12z" fill="currentColor" />
      </svg>
    </Button>
  );
}

/** A page that fails shows its error, and leaves the frame and the other pages working. */
function GuardedPage({ Page }: Pick<PageEntry, "Page">) {
  const [error, reset] = useErrorBoundary(reportError);
  if (error === undefined) return <Page />;
  return (
    <Notice tone="bad">
      This page has failed: {messageOf(error)} <Button onClick={reset}>Show it again</Button>
    </Notice>
  );
}

function Frame({
  link,
  session,
}: {
  readonly link: ConsoleLink;
  readonly session: ConsoleSession;
}) {
  const page = usePage();
  const main = useRef<HTMLElement>(null);
  useEffect(() => {
    document.title = `${page.title} · dkv ${session.address}`;
  }, [page, session.address]);
  return (
    <SessionContext.Provider value={session}>
      <header class="top">
        <Button class="skip" onClick={() => main.current!.focus()}>
          Skip to the page
        </Button>
        <span class="brand" title={`dkv ${session.version}`}>
          <img src="icon.svg" alt="" width="22" height="22" /> dkv
        </span>
        <nav aria-label="Pages">
          {PAGES.map(({ path, title }) => (
            <a key={path} href={`#/${path}`} aria-current={path === page.path ? "page" : undefined}>
              {title}
            </a>
          ))}
        </nav>
        <div class="top-end">
          <span class="top-node mono muted" title={`This node: ${session.nodeId}`}>
            {session.address}
          </span>
          <span class="top-user" title="The console acts as this user">
            {showBytes(session.user)}
          </span>
          <Button kind="quiet" onClick={link.logOut}>
            {session.hasPassword ? "Log out" : "Log in"}
          </Button>
          <ThemeSwitch />
        </div>
      </header>
      <main ref={main} tabIndex={-1} class="page stack">
        <h1 class="unseen">{page.title}</h1>
        {link.trouble !== undefined && (
          <Notice tone="bad" class="banner">
            {link.trouble} What you see may be out of date.
          </Notice>
        )}
        {session.isLoading && link.trouble === undefined && (
          <Notice tone="warn">
            This node is loading data. Its keys can be read when that has ended.
          </Notice>
        )}
        <GuardedPage key={page.path} Page={page.Page} />
      </main>
    </SessionContext.Provider>
  );
}

export function App() {
  const link = useLink();
  if (link.loginReason !== undefined) return <LoginForm link={link} />;
  if (link.session !== undefined) return <Frame link={link} session={link.session} />;
  return (
    <main class="login">
      <h1 class="unseen">dkv</h1>
      {link.trouble === undefined ? (
        <Empty>Connecting…</Empty>
      ) : (
        <Notice tone="warn">{link.trouble}</Notice>
      )}
    </main>
  );
}
