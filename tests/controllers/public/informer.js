// A controller that keeps a copy of an informer's cache in a file, for `test_cache.py`.

const { renameSync, writeFileSync } = require("node:fs");

async function main() {
  // Only `require` searches NODE_PATH, and only `import` loads this library in every Node.
  const library = await import(require.resolve("@kubernetes/client-node"));
  const config = new library.KubeConfig();
  config.loadFromDefault();
  const api = config.makeApiClient(library.CoreV1Api);
  const list = () => api.listNamespacedConfigMap({ namespace: "default" });
  const informer = library.makeInformer(config, "/api/v1/namespaces/default/configmaps", list);

  // The library's documentation leaves the restart after an error to its user.
  informer.on("error", () => setTimeout(() => informer.start(), 500));
  await informer.start();

  const file = `${process.env.KVRAFT_HOME}/cache`;
  setInterval(() => {
    writeFileSync(`${file}.new`, JSON.stringify(informer.list().map((it) => it.metadata.name)));
    renameSync(`${file}.new`, `${file}.json`);
  }, 100);
}

main();
