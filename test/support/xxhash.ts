/** xxhash-wasm, loaded before any simulated clock runs. */
import loadXxhash from "xxhash-wasm";

export const xxhash = await loadXxhash();
