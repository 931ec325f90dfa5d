/** Makes a process announce the last version without gateways, when it is preloaded. */
import packageJson from "../../package.json" with { type: "json" };

packageJson.version = "0.12.0";
