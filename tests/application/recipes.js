// The recipes of docs/testing-your-application.md for Node, with the library etcd3:
//
//     kvctl cluster run -- node recipes.js

const assert = require("node:assert/strict");
const { execFile } = require("node:child_process");
const { once } = require("node:events");
const { test } = require("node:test");
const { promisify } = require("node:util");
const { Etcd3 } = require("etcd3");

async function kvctl(line) {
  return (await promisify(execFile)("kvctl", line.split(" "))).stdout.trim();
}

async function connect(context, name) {
  const hosts = (await kvctl(`env --client ${name} -o name`)).split("\n");
  const etcd = new Etcd3({ hosts });
  context.after(() => etcd.close());
  return etcd;
}

const inject = (fault) => kvctl(`chaos ${fault} -o name`);
const withinASecond = () => ({ deadline: Date.now() + 1000 });

test("the store's leader changes", async (context) => {
  const etcd = await connect(context, "watcher");
  const watcher = await etcd.watch().key("mode").create();
  const event = once(watcher, "put");
  await kvctl("leader transfer");
  await etcd.put("mode").value("on");
  assert.equal((await event)[0].value.toString(), "on");
  await watcher.cancel();
});

test("my client is cut off", async (context) => {
  const etcd = await connect(context, "reader");
  const fault = await inject("client cut reader");
  await assert.rejects(etcd.get("colour").options(withinASecond()).string());
  await kvctl("put colour blue");
  await kvctl(`chaos heal ${fault}`);
  assert.equal(await etcd.get("colour").string(), "blue");
});

test("my write commits, but its response is lost", async (context) => {
  const etcd = await connect(context, "writer");
  const fault = await inject("client lose-response writer --key jobs/7 --reset");
  // This library retries by itself, so the caller sees no error.
  await etcd.put("jobs/7").value("done");
  await kvctl(`chaos wait ${fault}`);
  assert.equal((await etcd.get("jobs/7").exec()).kvs[0].version, "2");
});

test("my lease expires", async (context) => {
  const etcd = await connect(context, "holder");
  const lease = etcd.lease(2);
  const lost = once(lease, "lost");
  await lease.put("owner").value("me");
  await kvctl(`chaos wait ${await inject("client expire-leases holder")}`);
  await lost;
  assert.equal(await etcd.get("owner").string(), null);
});

test("my watch falls behind a compaction", async (context) => {
  const etcd = await connect(context, "cache");
  const watcher = await etcd.watch().prefix("config/").create();
  const ended = assert.rejects(once(watcher, "put"), /Watcher canceled/);
  const fault = await inject("client compact-watch cache");
  await kvctl("put config/a 1");
  await kvctl("put config/b 2");
  await ended;
  await kvctl(`chaos wait ${fault}`);
});
