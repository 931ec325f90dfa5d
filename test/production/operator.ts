/** The operator's own machine: a working directory with an awkward name, dkv and its package. */
import * as fs from "node:fs";
import { join } from "node:path";

export class Operator {
  readonly folder: string;
  /** The folder of `cluster init`. */
  readonly settings: string;
  /** First in the PATH. */
  readonly programs: string;
  readonly hasTls: boolean;
  readonly environment: Record<string, string>;

  /** `build` is a folder with dkv and dkv.deb. */
  constructor(home: string, build: string, hasTls: boolean) {
    this.folder = join(home, "Ann's $HOME folder");
    this.settings = join(this.folder, "dkv-cluster");
    this.programs = join(home, "bin");
    this.hasTls = hasTls;
    this.environment = { PATH: `${this.programs}:/usr/sbin:/usr/bin`, HOME: home };
    for (const each of [this.folder, this.programs]) fs.mkdirSync(each);
    fs.symlinkSync(build, join(this.folder, "dist"));
    fs.symlinkSync(join(build, "dkv"), join(this.programs, "dkv"));
  }
}
