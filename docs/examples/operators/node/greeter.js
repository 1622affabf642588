// An operator that writes the message of each Greeting to a ConfigMap.
import * as k8s from '@kubernetes/client-node';

export const GREETINGS = { group: 'example.com', version: 'v1', plural: 'greetings' };

/** Starts the operator, and returns a function that stops it. */
export async function start(config) {
  const objects = k8s.KubernetesObjectApi.makeApiClient(config);
  const custom = config.makeApiClient(k8s.CustomObjectsApi);

  async function reconcile({ apiVersion, kind, metadata: { name, namespace, uid }, spec }) {
    const message = `${spec.salutation}, ${spec.name}!`;
    const metadata = { name, namespace, ownerReferences: [{ apiVersion, kind, name, uid, controller: true }] };
    const configMap = { apiVersion: 'v1', kind: 'ConfigMap', metadata, data: { message } };
    await objects.patch(configMap, undefined, undefined, 'greeter', true, k8s.PatchStrategy.ServerSideApply);
    const merge = k8s.setHeaderOptions('Content-Type', k8s.PatchStrategy.MergePatch);
    await custom.patchNamespacedCustomObjectStatus({ ...GREETINGS, namespace, name, body: { status: { message } } }, merge);
  }

  const list = () => custom.listClusterCustomObject(GREETINGS);
  const informer = k8s.makeInformer(config, '/apis/example.com/v1/greetings', list);
  // One at a time, so that an older state never overwrites a newer one.
  let queue = Promise.resolve();
  const enqueue = (greeting) => (queue = queue.then(() => reconcile(greeting)).catch(console.error));
  informer.on('add', enqueue);
  informer.on('update', enqueue);
  await informer.start();
  return () => informer.stop().then(() => queue);
}
