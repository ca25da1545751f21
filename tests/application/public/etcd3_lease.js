// The Node library etcd3 reports the loss of a lease up to one TTL too late. A holder that is cut
// off therefore keeps its role after a rival has taken over.
// https://github.com/microsoft/etcd3/issues/155

const { execFileSync } = require("node:child_process");
const { once } = require("node:events");
const { setTimeout: sleep } = require("node:timers/promises");
const { Etcd3 } = require("etcd3");

const TTL_SECONDS = 2;
const RUN_MILLIS = 6000;
const TOLERATED_OVERLAP_MILLIS = 1000;

const holders = new Set();

function connect(name) {
  const endpoints = execFileSync("kvctl", ["env", "--client", name, "-o", "name"]);
  return new Etcd3({ hosts: endpoints.toString().trim().split("\n") });
}

async function hold(etcd, name) {
  if (await etcd.get("owner").exists()) return;
  const lease = etcd.lease(TTL_SECONDS);
  const lost = once(lease, "lost");
  try {
    const put = etcd
      .put("owner")
      .value(name)
      .lease(await lease.grant());
    if (!(await etcd.if("owner", "Create", "==", 0).then(put).commit()).succeeded) return;
    holders.add(name);
    await lost;
  } finally {
    holders.delete(name);
    lease.release();
  }
}

async function compete(name) {
  const etcd = connect(name);
  for (;;) {
    await hold(etcd, name).catch((error) => console.log(`${name} retries after ${error.name}`));
    await sleep(200);
  }
}

async function until(condition) {
  while (!condition()) await sleep(20);
}

async function watchForOverlap() {
  for (;;) {
    await until(() => holders.size > 1);
    await sleep(TOLERATED_OVERLAP_MILLIS);
    if (holders.size > 1) {
      console.log("wrong: two clients hold the key at the same time");
      process.exit(1);
    }
  }
}

async function main() {
  compete("first");
  await until(() => holders.size > 0);
  compete("second");
  await Promise.race([watchForOverlap(), sleep(RUN_MILLIS)]);
  process.exit(0);
}

main();
