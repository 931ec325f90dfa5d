/**
 * Makes a process a made-up later release of dkv, when it is preloaded: it has one more format, which SET of the value
 * "later" needs. Beside it, today's dkv is an old node.
 */
import packageJson from "../../package.json" with { type: "json" };
import { FORMATS, type FormatRow } from "../../src/base/record/formats.ts";

const format = FORMATS.length + 1;
packageJson.version = "99.0.0";
(FORMATS as FormatRow[]).push({ format, since: packageJson.version, brings: "later values" });

// The store reads the table when it is loaded.
const { Records } = await import("../../src/store/records/records.ts");
const { append } = Records.prototype;
Records.prototype.append = function (...given) {
  const [, , value, start, end] = given;
  const isLater = Buffer.from(value.subarray(start, end)).toString() === "later";
  if (isLater) this.raiseFormat(format);
  return append.apply(this, given);
};
