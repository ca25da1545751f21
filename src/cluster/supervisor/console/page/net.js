// Connection to the supervisor: the token, the stream of updates, and requests.

const KEPT_AS = "kvraft-console-token";
const FIRST_PAUSE = 500;
const LONGEST_PAUSE = 5000;

// Timeout of the stream. The supervisor sends an update every two seconds.
const SILENCE = 6000;

let token = null;

// True from the server's proof until the stream ends. Another program may have the port after that.
let verified = false;

// The supervisor's own port at the first proof. Behind a tunnel it differs from the page's port.
let serverPort = null;

export const isConnected = () => verified;

const givenToken = () => new URLSearchParams(location.hash.slice(1)).get("token");

export const hasNewToken = () => Boolean(givenToken());

// Takes the token out of the URL, so that neither a bookmark nor a shared screen shows it.
// Returns it, or `null` if there is none.
export function takeToken() {
  const given = givenToken();
  if (given) {
    sessionStorage.setItem(KEPT_AS, given);
    history.replaceState(null, "", location.pathname + location.search);
  }
  token = given ?? sessionStorage.getItem(KEPT_AS);
  return token;
}

const hex = (bytes) => Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");

// Returns true if the server proves that it knows the token.
async function serverKnowsToken(signal) {
  const challenge = hex(crypto.getRandomValues(new Uint8Array(16)));
  const response = await fetch(`/console/proof?${challenge}`, { signal });
  if (!response.ok) throw new Error(`the server returned ${response.status}`);
  const { port, proof } = await json(response);
  serverPort ??= port;
  const encode = (text) => new TextEncoder().encode(text);
  const hmac = { name: "HMAC", hash: "SHA-256" };
  const key = await crypto.subtle.importKey("raw", encode(token), hmac, false, ["sign"]);
  const expected = await crypto.subtle.sign(hmac, key, encode(`${serverPort} ${challenge}`));
  return proof === hex(new Uint8Array(expected));
}

function authorised(more = {}) {
  if (!verified) throw new Error("the supervisor is not connected");
  return { Authorization: `Bearer ${token}`, ...more };
}

function posting(body) {
  const headers = authorised({ "Content-Type": "application/json" });
  return { method: "POST", headers, body: JSON.stringify(body) };
}

// Sends a request and returns the response. `status` is 0 if there was none.
export async function post(path, body) {
  try {
    const response = await fetch(path, posting(body));
    return { status: response.status, body: await json(response) };
  } catch {
    return { status: 0, body: {} };
  }
}

// Sends a request, and passes each event of the response to the function of its name in `on`.
// Returns when the response ends or `signal` aborts it: the server's refusal, or else `null`.
export async function postAndFollow(path, body, on, signal) {
  const watch = new Watchdog();
  signal.addEventListener("abort", () => watch.stop());
  try {
    const response = await fetch(path, { ...posting(body), signal: watch.signal });
    if (!response.ok) return (await json(response)).refused;
    const frames = new Frames((kind, data) => on[kind]?.(JSON.parse(data)));
    await pump(response.body.getReader(), frames, watch);
  } catch {
    // A broken stream is treated like one that ended.
  } finally {
    watch.stop();
  }
  return null;
}

export const olderEvents = (before) => get(`/console/history?before=${before}`);

// Returns the throughput of the last two minutes.
export const throughput = () => get("/console/throughput");

async function get(path) {
  const response = await fetch(path, { headers: authorised() });
  if (!response.ok) throw new Error(`the supervisor returned ${response.status}`);
  return response.json();
}

async function json(response) {
  const words = await response.text();
  try {
    return JSON.parse(words);
  } catch {
    return { refused: words };
  }
}

// Follows the stream while the page is open. `on.history` and `on.state` receive its data, and
// `on.connected` marks the start of a stream. `on.up` and `on.down` report whether the supervisor
// is reachable, and `on.locked` that the token is wrong.
export async function follow(on) {
  let pause = FIRST_PAUSE;
  for (;;) {
    try {
      const response = await listen(on, () => (pause = FIRST_PAUSE));
      if (response === 401) return on.locked();
    } catch {
      // A broken stream is treated like one that ended.
    }
    on.down();
    await new Promise((done) => setTimeout(done, pause));
    pause = Math.min(pause * 2, LONGEST_PAUSE);
  }
}

async function listen(on, heard) {
  const watch = new Watchdog();
  try {
    const { signal } = watch;
    // A reload must not give the token to a page that another program serves on this port.
    if (serverPort !== null) sessionStorage.removeItem(KEPT_AS);
    verified = await serverKnowsToken(signal);
    if (!verified) return 401;
    sessionStorage.setItem(KEPT_AS, token);
    const response = await fetch("/console/stream", { headers: authorised(), signal });
    if (!response.ok) return response.status;
    on.connected();
    const frames = new Frames((kind, data) => {
      heard();
      on.up();
      const parsed = JSON.parse(data);
      try {
        on[kind]?.(parsed);
      } catch (error) {
        // The page has failed, not the stream, and must not blame the supervisor.
        reportError(error);
      }
    });
    await pump(response.body.getReader(), frames, watch);
    return response.status;
  } finally {
    verified = false;
    watch.stop();
  }
}

async function pump(reader, frames, watch) {
  const decoder = new TextDecoder();
  for (;;) {
    const { value, done } = await reader.read();
    if (done) return;
    watch.feed();
    frames.take(decoder.decode(value, { stream: true }));
  }
}

// Aborts a stream that stays silent for too long.
class Watchdog {
  constructor() {
    this.controller = new AbortController();
    this.signal = this.controller.signal;
    this.feed();
  }

  feed() {
    clearTimeout(this.timer);
    this.timer = setTimeout(() => this.controller.abort(), SILENCE);
  }

  stop() {
    clearTimeout(this.timer);
    this.controller.abort();
  }
}

// Parser of server-sent events. EventSource is not an option, because it cannot send headers.
class Frames {
  constructor(deliver) {
    this.deliver = deliver;
    this.rest = "";
  }

  take(words) {
    this.rest += words;
    const lines = this.rest.split(/\r?\n/);
    this.rest = lines.pop();
    for (const line of lines) this.line(line);
  }

  line(line) {
    if (line === "") return this.end();
    if (line.startsWith("event:")) this.kind = line.slice(6).trim();
    if (line.startsWith("data:")) this.data = (this.data ?? "") + line.slice(5).trimStart();
  }

  end() {
    const { kind, data } = this;
    this.kind = this.data = undefined;
    if (data !== undefined) this.deliver(kind ?? "message", data);
  }
}
