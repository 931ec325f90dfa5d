/** Installs HAProxy and the three queues into one directory, once. Nothing is installed into the system. */
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { run } from "../compose/engine.ts";

const DEBIAN = ["haproxy", "ruby-sidekiq"];
const PYTHON = ["celery[redis]==5.7.0"];
const NPM = ["bullmq@6.9.14", "ioredis@6.2.0"];

export class Packages {
  readonly #directory: string;

  constructor(directory: string) {
    this.#directory = directory;
  }

  get haproxy(): string {
    return this.#inDebian("usr/sbin/haproxy");
  }

  get sidekiq(): string {
    return this.#inDebian("usr/bin/sidekiq");
  }

  get python(): string {
    return join(this.#directory, "python/bin/python");
  }

  /** Returns the variables by which the programs find their libraries. */
  environment(): Record<string, string> {
    const libraries = this.#inDebian("usr/lib");
    const architectures = readdirSync(libraries).filter((name) => name.includes("-linux-"));
    return {
      LD_LIBRARY_PATH: architectures.map((name) => join(libraries, name)).join(":"),
      RUBYLIB: this.#inDebian("usr/lib/ruby/vendor_ruby"),
      // The colon at the end adds the system's gems.
      GEM_PATH: `${this.#inDebian("usr/share/rubygems-integration/all")}:`,
      NODE_PATH: join(this.#directory, "npm/node_modules"),
      PYTHONDONTWRITEBYTECODE: "1",
    };
  }

  async install(say: (line: string) => void): Promise<void> {
    const steps = [
      ["debian", DEBIAN, () => this.#unpackDebian()],
      ["python", PYTHON, () => this.#installPython()],
      ["npm", NPM, () => this.#installNpm()],
    ] as const;
    for (const [name, packages, install] of steps) {
      const stamp = join(this.#directory, `${name}.installed`);
      const wanted = packages.join(" ");
      if (existsSync(stamp) && readFileSync(stamp, "utf8") === wanted) continue;
      say(`installing ${wanted} in ${this.#directory}`);
      mkdirSync(join(this.#directory, name), { recursive: true });
      await install();
      writeFileSync(stamp, wanted);
    }
  }

  /** Debian would start the servers that it installs, so the packages are only unpacked. */
  async #unpackDebian(): Promise<void> {
    const archives = join(this.#directory, "archives");
    mkdirSync(join(archives, "partial"), { recursive: true });
    await run(["apt-get", "update"]);
    await run([
      ...["apt-get", "install", "-y", "--no-install-recommends", "--reinstall", "--download-only"],
      ...["-o", `Dir::Cache::archives=${archives}`, ...DEBIAN],
    ]);
    for (const name of readdirSync(archives).filter((each) => each.endsWith(".deb")))
      await run(["dpkg", "--extract", join(archives, name), this.#inDebian("")]);
  }

  async #installPython(): Promise<void> {
    await run(["python3", "-m", "venv", join(this.#directory, "python")]);
    await run([this.python, "-m", "pip", "install", "--quiet", ...PYTHON]);
  }

  async #installNpm(): Promise<void> {
    const prefix = join(this.#directory, "npm");
    await run(["npm", "install", "--prefix", prefix, "--no-audit", "--no-fund", ...NPM]);
  }

  #inDebian(path: string): string {
    return join(this.#directory, "debian", path);
  }
}
