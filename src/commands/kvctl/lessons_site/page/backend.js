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

let token = content ? null : takeToken();

// The new address of a restarted server may differ only in its token, which reloads nothing.
if (!content) addEventListener("hashchange", () => (token = takeToken()));

/**
 * @param {string} path
 * @param {RequestInit} options
 */
async function request(path, options = {}) {
  const response = await fetch(path, options).catch(() => {
    throw new Error("kvctl learn does not answer. You can still save this run under Script.");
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

/**
 * @param {Blob | string} script
 * @returns {Promise<RunData>}
 */
export const runScript = async (script) => (await post("script", script)).json();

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
