/** A WebAssembly file that is imported as a file gives its path, also within the program that `npm run build` makes. */
declare module "*.wasm" {
  const path: string;
  // biome-ignore lint/style/noDefaultExport: the runtime decides the form of this module.
  export default path;
}
