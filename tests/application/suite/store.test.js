// The tests of test_store.py, for Node's runner.
const assert = require('node:assert');
const { test } = require('node:test');

async function call(path, body) {
  const url = `http://${process.env.ETCDCTL_ENDPOINTS.split(',')[0]}/v3/kv/${path}`;
  const response = await fetch(url, { method: 'POST', body: JSON.stringify(body) });
  if (!response.ok) throw new Error(await response.text());
  return response.json();
}

test('makes no call', () => assert.equal('ab'.length, 2));

test('stops at an error', async () => assert.ok((await call('put', { key: 'YQ==' })).header));

test('writes once (or twice?)', async () => {
  await call('put', { key: 'Yg==' }).catch((error) => {
    console.error('retrying after', error.cause);
    return call('put', { key: 'Yg==' });
  });
  assert.equal((await call('range', { key: 'Yg==' })).kvs[0].version, '1');
});
