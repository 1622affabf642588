// Tests of the helper. STEER names the program.
'use strict';

const assert = require('node:assert/strict');
const { spawnSync } = require('node:child_process');
const fs = require('node:fs');
const os = require('node:os');
const path = require('node:path');
const { test } = require('node:test');
const { startCluster } = require('./index.js');

/** Runs a script that has `startCluster`, with further variables. */
function script(code, variables) {
  const source = `const { startCluster } = require('./index.js'); ${code}`;
  const options = { cwd: __dirname, encoding: 'utf8', env: { ...process.env, ...variables } };
  return spawnSync(process.execPath, ['--eval', source], options);
}

test('a cluster has its options, runs commands, and ends', async () => {
  const cluster = await startCluster({ nodes: 2, kubernetesVersion: '1.35' });
  assert.match(await cluster.steer(['version']), /v1\.35/);
  assert.equal((await cluster.steer(['get', 'nodes', '-o', 'name'])).trim().split('\n').length, 2);
  const input = '{apiVersion: v1, kind: Secret, metadata: {name: first}}';
  assert.match(await cluster.steer(['apply', '-f', '-'], { input }), /first created/);
  await assert.rejects(cluster.steer(['get', 'pod/absent']), /`steer get pod\/absent` failed.*not found/s);
  assert.equal(await cluster.steer(['get', 'pod/absent'], { check: false }), '');
  await cluster.stop();
  assert.equal(fs.existsSync(cluster.kubeconfig), false);
});

test('wrong options are named', async () => {
  await assert.rejects(startCluster({ node: 2 }), /no option node:/);
  await assert.rejects(startCluster({ apiOnly: true, nodes: 2 }), /did not start.*--api-only/s);
});

test('a missing program is named', () => {
  assert.match(script('startCluster()', { STEER: '' }).stderr, /install the archive steersman-linux-/);
  assert.match(script('startCluster()', { STEER: '/absent/steer' }).stderr, /did not start .*\/absent\/steer ENOENT/);
});

test('a cluster that nobody stops lets the process end', () => {
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'steersman-test-'));
  const result = script("startCluster().then(() => console.log('ready'))", { TMPDIR: directory });
  fs.rmSync(directory, { recursive: true });
  assert.deepEqual([result.status, result.stdout], [0, 'ready\n']);
});
