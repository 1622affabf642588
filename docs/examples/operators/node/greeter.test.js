import * as k8s from '@kubernetes/client-node';
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import { text } from 'node:stream/consumers';
import { test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { GREETINGS, start } from './greeter.js';

test('a greeting owns a ConfigMap with its message', { timeout: 60_000 }, async (t) => {
  const until = async (holds) => {
    while (!(await holds())) await setTimeout(20, undefined, { signal: t.signal });
  };
  const cluster = spawn('steer', ['test-cluster'], { stdio: ['ignore', 'pipe', 'inherit'] });
  let stop;
  t.after(async () => {
    await stop?.();
    cluster.kill();
  });
  const config = new k8s.KubeConfig();
  config.loadFromString(await text(cluster.stdout));
  const definition = k8s.loadYaml(await readFile(new URL('../greetings.yaml', import.meta.url), 'utf8'));
  await k8s.KubernetesObjectApi.makeApiClient(config).create(definition);
  stop = await start(config);

  const [custom, core] = [config.makeApiClient(k8s.CustomObjectsApi), config.makeApiClient(k8s.CoreV1Api)];
  const ada = { ...GREETINGS, namespace: 'default', name: 'ada' };
  const body = { apiVersion: 'example.com/v1', kind: 'Greeting', metadata: { name: 'ada' }, spec: { name: 'Ada' } };
  await custom.createNamespacedCustomObject({ ...ada, body });
  await until(async () => (await custom.getNamespacedCustomObject(ada)).status?.message === 'Hello, Ada!');
  assert.deepEqual((await core.readNamespacedConfigMap(ada)).data, { message: 'Hello, Ada!' });

  await custom.deleteNamespacedCustomObject(ada);
  await until(() => core.readNamespacedConfigMap(ada).then(() => false, (error) => error.code === 404));
});
