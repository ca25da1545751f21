// @ts-check
// A teacher's script in a link, or in a copy of the playable file.

import { byId, make } from "./dom.js";
import { pack, unpack } from "./packing.js";

const ELEMENT = "own-script";
const FRAGMENT = "#script=";

// The core has the exact limit. This one only stops a link that unpacks without end.
const MAX_BYTES = 1 << 20;

// Modules run before the page draws anything, so this is the file as it was written.
const ORIGINAL = document.documentElement.outerHTML;

/** @returns {Promise<Blob | null>} the script of the link, or else that of the file */
export async function sharedScript() {
  const isLink = location.hash.startsWith(FRAGMENT);
  const packed = isLink ? location.hash.slice(FRAGMENT.length) : byId(ELEMENT)?.textContent;
  if (packed === undefined) return null;
  return unpack(packed, MAX_BYTES).catch(() => {
    throw new Error("The script in this link is incomplete. Please copy the whole link.");
  });
}

/** @param {string} script */
export async function linkTo(script) {
  return location.href.split(/[?#]/)[0] + FRAGMENT + (await pack(script));
}

/** @param {string} script */
export async function fileWith(script) {
  const copy = new DOMParser().parseFromString(ORIGINAL, "text/html");
  copy.getElementById(ELEMENT)?.remove();
  copy.head.append(make("script", { type: "application/gzip", id: ELEMENT }, await pack(script)));
  return new Blob(["<!doctype html>\n", copy.documentElement.outerHTML], { type: "text/html" });
}
