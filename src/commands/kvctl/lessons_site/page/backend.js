// @ts-check
// The source of the page's data: `kvctl learn`, the core in a playable file, or an exported run.

import { Core } from "./core.js";
import { byId } from "./dom.js";
import { takeToken } from "./net.js";
import { unpack } from "./packing.js";

/** @import { RunData } from "./run.js" */

/**
 * @typedef {object} Content data that a file embeds because it has no server (export.rs)
 * @property {Record<string, string>} chapters
 * @property {RunData} [run]
 * @property {string} [worker] the code of core_worker.js
 */

// After this time, the page says that it is still working.
const SLOW_MILLIS = 1000;

const NO_ANSWER = "kvctl learn does not answer. This tab keeps your work: save it under Script, " +
  "or start kvctl learn with the same --port and open its address here.";

const packedContent = byId("content")?.textContent;
const packedCore = byId("core")?.textContent;

/** @type {Content | null} */
const content = packedContent ? JSON.parse(await (await unpack(packedContent)).text()) : null;

/** The run of an exported file, which has no core. */
export const exported = content?.run ?? null;

const core = content?.worker && packedCore
  ? new Core(content.worker, new Uint8Array(await (await unpack(packedCore)).arrayBuffer()))
  : null;

export const isPlayableFile = core !== null;

const token = content ? null : takeToken();

/**
 * @param {string} path
 * @param {RequestInit} options
 */
async function request(path, options = {}) {
  const response = await fetch(path, options).catch(() => {
    throw new Error(NO_ANSWER);
  });
  if (!response.ok) throw new Error((await response.json()).refused);
  return response;
}

/**
 * @param {string} path
 * @param {Blob | string} body
 */
export async function post(path, body = "") {
  const slow = setTimeout(() => (document.body.ariaBusy = "true"), SLOW_MILLIS);
  try {
    if (core) return new Response(await core.call(path, body));
    const headers = { Authorization: `Bearer ${token}` };
    return await request(path, { method: "POST", body, headers });
  } finally {
    clearTimeout(slow);
    document.body.ariaBusy = null;
  }
}

/** An error in a line of a script. */
export class Mistake extends Error {
  /** @param {{line: number, why: string}} mistake */
  constructor({ line, why }) {
    super(`line ${line}: ${why}`);
    this.line = line;
  }
}

/**
 * @param {Blob | string} script
 * @returns {Promise<RunData>}
 */
export async function runScript(script) {
  const answer = await (await post("script", script)).json();
  if (answer.mistake) throw new Mistake(answer.mistake);
  return answer;
}

/**
 * @param {string} name
 * @returns {Promise<string>} the chapter's page
 */
export async function chapterPage(name) {
  return content ? content.chapters[name] : (await request(`chapters/${name}`)).text();
}

/**
 * Returns the address of a lesson, with the token so that it also opens in a new tab.
 * @param {string} name
 */
export const lessonAddress = (name) => `?lesson=${name}${content ? "" : `#token=${token}`}`;
