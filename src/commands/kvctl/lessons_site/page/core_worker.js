// @ts-check
// The worker that hosts the WebAssembly core (src/learn), so that no script blocks the page.
// Its first message is the module's code. It answers each later one, in order.

/**
 * @typedef {object} Core
 * @property {WebAssembly.Memory} memory
 * @property {(length: number) => number} reserve
 * @property {() => number} call
 * @property {() => number} answer_address
 * @property {() => number} answer_length
 * @property {(work: number) => void} run_work
 */

const FAILED = "the interpreter failed; please report this script";

// A script within all limits can still give an answer that would block the page for seconds.
const MAX_ANSWER_BYTES = 32_000_000;
const TOO_LARGE = "this run is too large to show; `quietly` makes one step of several";

/** @type {WebAssembly.Module | undefined} */
let compiled;
/** @type {Core | undefined} */
let core;

/**
 * Catches the trap of a failed assertion: see src/learn/stepper/assertion/wasm.rs.
 * @param {number} work
 */
function tryWork(work) {
  try {
    core?.run_work(work);
    return true;
  } catch {
    return false;
  }
}

/**
 * @param {WebAssembly.Module} module
 * @param {Uint8Array} request
 */
function call(module, request) {
  const imports = { host: { try_work: tryWork } };
  core ??= /** @type {Core} */ (new WebAssembly.Instance(module, imports).exports);
  // Addresses above 2 GiB arrive as negative numbers.
  const address = core.reserve(request.length) >>> 0;
  new Uint8Array(core.memory.buffer).set(request, address);
  const isAnswered = core.call() !== 0;
  const length = core.answer_length();
  if (length > MAX_ANSWER_BYTES) {
    // The memory of an instance never shrinks.
    core = undefined;
    return { refused: TOO_LARGE };
  }
  const bytes = new Uint8Array(core.memory.buffer, core.answer_address() >>> 0, length);
  const text = new TextDecoder().decode(bytes);
  return isAnswered ? { answer: text } : { refused: text };
}

addEventListener("message", ({ data }) => {
  if (!compiled) {
    compiled = new WebAssembly.Module(data);
    return;
  }
  try {
    postMessage(call(compiled, data));
  } catch {
    core = undefined;
    postMessage({ refused: FAILED });
  }
});
