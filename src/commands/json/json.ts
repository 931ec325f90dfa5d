/** The commands of JSON documents. */
import type { Handlers } from "../../execution/handler.ts";

export const JSON_HANDLERS: Handlers = {};
