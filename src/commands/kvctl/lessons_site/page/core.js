// @ts-check
// The connection to the core in a playable file.

/** @typedef {{resolve: (answer: string) => void, reject: (error: Error) => void}} Caller */

export class Core {
  /**
   * @param {string} host the code of core_worker.js
   * @param {Uint8Array} code of the WebAssembly module
   */
  constructor(host, code) {
    /** @type {Caller[]} */
    this.callers = [];
    /** @type {Error | null} */
    this.failure = null;
    this.worker = new Worker(URL.createObjectURL(new Blob([host], { type: "text/javascript" })));
    this.worker.addEventListener("message", ({ data: { answer, refused } }) => {
      const caller = this.callers.shift();
      if (refused === undefined) caller?.resolve(answer);
      else caller?.reject(new Error(refused));
    });
    this.worker.addEventListener("error", () => {
      const failure = new Error("This browser or site does not allow WebAssembly in a worker.");
      this.failure = failure;
      for (const caller of this.callers.splice(0)) caller.reject(failure);
    });
    this.worker.postMessage(code);
  }

  /**
   * @param {string} name
   * @param {Blob | string} body
   * @returns {Promise<string>} JSON
   */
  async call(name, body) {
    const request = new Uint8Array(await new Blob([name, "\n", body]).arrayBuffer());
    if (this.failure) throw this.failure;
    this.worker.postMessage(request);
    return new Promise((resolve, reject) => this.callers.push({ resolve, reject }));
  }
}
