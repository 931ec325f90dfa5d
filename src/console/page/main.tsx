/** The console in the browser. src/console/bundler.ts bundles it from here. */
import "./style.css";
import { render } from "preact";
import { App } from "./app.tsx";
import { restoreTheme } from "./theme.ts";

restoreTheme();
render(<App />, document.getElementById("app")!);
