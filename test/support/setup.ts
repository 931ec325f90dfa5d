/** Preloaded by bunfig.toml before every test file: expensive invariants are on in all tests. */
import { afterAll } from "bun:test";
import { removeCertificates } from "./certificates.ts";

process.env["DKV_INVARIANTS"] = "1";
afterAll(removeCertificates);
