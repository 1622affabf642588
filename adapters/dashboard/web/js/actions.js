// The actions that a user can take. See dialog.js for their fields.
import {get, runAction, send} from './api.js';
import {now} from './cluster.js';
import {own, plural, sentence} from './dom.js';
import {pathOf} from './history.js';
import {address, alive} from './parts.js';
import {QUEUE_ACTIONS} from './queues.js';
import {user} from './sign-in.js';

const MERGE = 'application/merge-patch+json';
const MANAGER = 'fieldManager=dashboard';
const OFF = {key: 'node.kubernetes.io/out-of-service', value: 'simulated', effect: 'NoExecute'};
const RECREATION = 60e3; // ms in which a recreated node must be ready
const RESTORE_SECRETS = {name: 'restoresSecrets', label: 'Restore the old secrets (--restore-secrets)', value: false};
const patch = (path, body, dry) => send(`${path}?${MANAGER}${dry ? '&dryRun=All' : ''}`, {method: 'PATCH', body, type: MERGE});
const remove = (path, dry) => send(`${path}?propagationPolicy=Background${dry ? '&dryRun=All' : ''}`, {method: 'DELETE'});
const workload = (kind, ns, name) => now().workloads.find(item => item.kind === kind && item.ns === ns && item.name === name);
const nodeOf = name => now().nodes.find(node => node.name === name);
const wait = ms =>
  new Promise(resolve => {
    setTimeout(resolve, ms);
  });

/** Replaces a node's taints with `edit(taints)`, without overwriting those that another client adds meanwhile. */
async function editTaints(name, edit, dry, attempts = 5) {
  const path = pathOf('Node', '', name);
  const {metadata, spec} = await get(path);
  try {
    await patch(path, {metadata: {resourceVersion: metadata.resourceVersion}, spec: {taints: edit(spec.taints ?? [])}}, dry);
  } catch (error) {
    if (error.code !== 409 || attempts === 1) throw error;
    await editTaints(name, edit, dry, attempts - 1);
  }
}

/** Describes what follows the deletion of a pod. */
function afterPod({owner, workload, phase}) {
  if (!owner) return 'It has no controller, so it will not be recreated.';
  if (/^(Replica|Stateful|Daemon)Set$/.test(owner.kind)) return `${workload.kind} ${workload.name} creates a replacement.`;
  if (owner.kind !== 'Job') return `${owner.kind} ${owner.name} decides whether it is replaced.`;
  return /Succeeded|Failed/.test(phase)
    ? 'It has already finished. Its logs will be lost.'
    : `Job ${owner.name} may count it as failed.`;
}

/** Describes whether a node gets pods once it is no longer cordoned or out of service. */
const prospect = ({lost, closed, off}) =>
  lost
    ? 'It is not ready, so no pods will be scheduled on it until its agent reports in again.'
    : closed || off
      ? `No pods will be scheduled on it while it is ${closed ? 'cordoned' : 'out of service'}.`
      : 'Pods can be scheduled on it again.';

const LOSSES = {
  Namespace: 'This also deletes everything in the namespace.',
  'CustomResourceDefinition.apiextensions.k8s.io': 'This also deletes all objects of this kind.',
  PersistentVolumeClaim: 'This also deletes its data, unless the reclaim policy of its volume is Retain.',
};

const deletion = (path, name, text, after) => ({
  title: `Delete ${name}`,
  ns: /\/namespaces\/([^/]+)\//.exec(path)?.[1],
  yes: 'Delete',
  // Finalizers and grace periods can keep the object for a long time.
  done: `Deletion requested: ${name}`,
  text: () => text,
  send: ({dry}) => remove(path, dry),
  after,
});

/** A permanently failed node gets its taint back at once. Its provisioner creates it again when it is deleted. */
const recreation = ({name, uid, told}) => ({
  title: `Recreate ${name}`,
  yes: 'Recreate',
  done: `Ready again: ${name}`,
  text: () =>
    `${sentence(`It has failed permanently: ${told}`)} The Node is deleted with its labels and taints, ` +
    'and its provisioner creates a new one. Fix the cause first, or it will fail again.',
  send: async ({dry, print}) => {
    await remove(pathOf('Node', '', name), dry);
    if (dry) return;
    print('The Node was deleted. Waiting for its replacement…');
    const isBack = node => node && node.uid !== uid && !node.lost;
    for (const until = Date.now() + RECREATION; !isBack(nodeOf(name)); await wait(200)) {
      if (Date.now() > until) throw Error(`The Node was deleted, but no new one is ready. Run: steer why node/${name}`);
    }
  },
});

/** Each function returns the action for its target. */
export const ACTIONS = {
  ...QUEUE_ACTIONS,
  scale(kind, ns, name, wanted) {
    const {replicas} = workload(kind, ns, name);
    const scaler = now().autoscalers.find(({target, ns: of}) => of === ns && target.kind === kind && target.name === name);
    const change = value =>
      value === replicas
        ? `It already has ${plural(replicas, 'replica')}.`
        : `Replicas: ${replicas} → ${value}.${value ? '' : ' All of its pods are deleted.'}`;
    return {
      title: `Scale ${name}`,
      ns,
      yes: 'Scale',
      done: `Scaled: ${name}`,
      inputs: [{name: 'replicas', label: 'Replicas', value: wanted ?? replicas}],
      stopsWithDialog: true,
      text: values => `${change(values.replicas)}${scaler ? ` The autoscaler ${scaler.name} may override this.` : ''}`,
      async send(run) {
        await patch(`${pathOf(kind, ns, name)}/scale`, {spec: run.values}, run.dry);
        if (!run.dry && kind !== 'ReplicaSet') await runAction({action: 'awaitRollout', namespace: ns, kind, name}, run);
      },
    };
  },
  restart: (kind, ns, name) => ({
    title: `Restart ${name}`,
    ns,
    yes: 'Restart',
    done: `Restarted: ${name}`,
    stopsWithDialog: true,
    text: () => `${own(alive(workload(kind, ns, name).pods).length, 'is', 'are')} replaced according to its update strategy.`,
    send: run => runAction({action: 'restart', namespace: ns, kind, name}, run),
  }),
  undo: (kind, ns, name) => ({
    title: `Roll back ${name}`,
    ns,
    yes: 'Roll back',
    done: `Rolled back: ${name}`,
    inputs: [RESTORE_SECRETS],
    stopsWithDialog: true,
    staysOpen: true,
    text: () => 'This restores the pod template of the previous revision.',
    send: run => runAction({action: 'undo', namespace: ns, kind, name, ...run.values, ...run.plan}, run),
  }),
  rollBack: (ns, project, target, running) => ({
    title: `Roll back ${project} to release ${target}`,
    ns,
    yes: 'Roll back',
    done: `Rolled back: ${project} runs release ${target} again`,
    inputs: [RESTORE_SECRETS, {name: 'restoresAccess', label: 'Restore the old access rules (--restore-access)', value: false}],
    staysOpen: true,
    text: () =>
      `${running ? `This aborts release ${running}, and` : 'This'} restores the whole project to the images and configuration of ` +
      `release ${target}. Data is not rolled back: volumes and databases stay as they are, including changes made by later migrations.`,
    // The plan has the new release's number, so the rollback fails if someone else starts a release first.
    send(run) {
      const number = run.plan?.number ?? (running && running + 1);
      return runAction({action: 'rollback', namespace: ns, project, target, number, ...run.values}, run);
    },
  }),
  delete(kind, ns, name) {
    const path = pathOf(kind, ns, name);
    if (kind === 'Service')
      return deletion(path, name, 'Its address and DNS name will stop working. Its pods are kept.', '#/services');
    if (kind === 'Pod') return deletion(path, name, afterPod(now().pods.find(pod => pod.ns === ns && pod.name === name)));
    return deletion(path, name, `${own(workload(kind, ns, name).pods.length, 'is', 'are')} deleted, too.`, '#/workloads');
  },
  deleteObject: (id, path, name) =>
    deletion(path, name, LOSSES[id] ?? 'This also deletes any objects it owns.', address('kind', id)),
  addNode: () => ({
    title: 'Add a node',
    yes: 'Add',
    done: 'Node added',
    inputs: [{name: 'cores', label: 'Cores', value: 4}],
    noDryRun: true,
    text: ({cores}) => `The node runs as a process on this machine, with ${plural(cores, 'core')}.`,
    send: ({values}) => send(`/machines/${values.cores}`, {method: 'POST'}),
  }),
  deleteNode: name => ({
    title: `Delete ${name}`,
    yes: 'Delete',
    done: `Deleted: ${name}`,
    noDryRun: true,
    text: () => 'This stops its process. The node must be empty, unless it has failed permanently.',
    send: () => send(`/machines/${encodeURIComponent(name)}`, {method: 'DELETE'}),
    after: '#/map',
  }),
  cordon: name => ({
    title: `Cordon ${name}`,
    yes: 'Cordon',
    done: `Cordoned: ${name}`,
    text: () => `No new pods are scheduled on it. ${own(alive(nodeOf(name).pods).length, 'stays', 'stay')}.`,
    send: ({dry}) => patch(pathOf('Node', '', name), {spec: {unschedulable: true}}, dry),
  }),
  uncordon: name => ({
    title: `Uncordon ${name}`,
    yes: 'Uncordon',
    done: `Uncordoned: ${name}`,
    text: () => prospect({...nodeOf(name), closed: false}),
    send: ({dry}) => patch(pathOf('Node', '', name), {spec: {unschedulable: null}}, dry),
  }),
  drain: name => ({
    title: `Drain ${name}`,
    yes: 'Drain',
    done: `Drained: ${name}`,
    staysOpen: true,
    text: () =>
      'The node is cordoned. Then all of its pods except those of DaemonSets are evicted as disruption budgets allow, ' +
      'including any that arrive before you confirm. To stop the drain, uncordon the node.',
    send: run => runAction({action: 'drain', node: name}, run),
  }),
  fail(name) {
    return {
      title: `Simulate a failure of ${name}`,
      yes: 'Mark as out of service',
      done: `Out of service: ${name}`,
      text: () =>
        `This adds the ${OFF.key} taint, which evicts all pods that do not tolerate it. ` +
        '"Return to service" removes the taint.',
      send: ({dry}) => editTaints(name, taints => [...taints, {...OFF, timeAdded: new Date().toISOString()}], dry),
    };
  },
  recover(name) {
    const node = nodeOf(name);
    if (node.life === 'PermanentlyFailed') return user.hasMachines ? ACTIONS.deleteNode(name) : recreation(node);
    return {
      title: `Return ${name} to service`,
      yes: 'Remove the taint',
      done: `Taint removed: ${name}`,
      text: () => `The taint ${OFF.key} is removed. ${prospect({...node, off: false})}`,
      send: ({dry}) => editTaints(name, taints => taints.filter(({key}) => key !== OFF.key), dry),
    };
  },
};
