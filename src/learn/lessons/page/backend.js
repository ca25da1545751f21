// @ts-check
// The source of the page's data: `kvctl learn`, or the exported file itself.

import { byId } from "./dom.js";
import { takeToken } from "./net.js";

/** @import { RunData } from "./run.js" */

const packed = byId("exported")?.textContent;

/**
 * The run and the chapters of an exported file.
 * @type {[RunData, Record<string, string>] | null}
 */
export const exported = packed ? await unpack(packed) : null;

let token = exported ? null : takeToken();

// The new address of a restarted server may differ only in its token, which reloads nothing.
if (!exported) addEventListener("hashchange", () => (token = takeToken()));

/** @param {string} base64 */
function unpack(base64) {
  const bytes = Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));
  const stream = new Blob([bytes]).stream().pipeThrough(new DecompressionStream("gzip"));
  return new Response(stream).json();
}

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
 * @param {BodyInit} body
 */
export const post = (path, body = "") =>
  request(path, { method: "POST", body, headers: { Authorization: `Bearer ${token}` } });

/**
 * @param {string} name
 * @returns {Promise<string>} the chapter's page
 */
export async function chapterPage(name) {
  return exported ? exported[1][name] : (await request(`chapters/${name}`)).text();
}

/**
 * Returns the address of a lesson, with the token so that it also opens in a new tab.
 * @param {string} name
 */
export const lessonAddress = (name) => `?lesson=${name}#token=${token}`;
