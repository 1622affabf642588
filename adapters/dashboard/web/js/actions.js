// User actions. Each describes its effect, is validated by a dry run, and runs after confirmation.
import {forget, get, Refused, send} from './api.js';
import {now} from './cluster.js';
import {h, own, plural, sentence} from './dom.js';
import {pathOf} from './history.js';
import {address, alive} from './parts.js';
import {rollBack, sendRollback} from './releases.js';
import {user} from './sign-in.js';

const MERGE = 'application/merge-patch+json';
const MANAGER = 'fieldManager=dashboard';
const OFF = {key: 'node.kubernetes.io/out-of-service', value: 'simulated', effect: 'NoExecute'};
const RECREATION = 60e3; // ms in which a recreated node must be ready
const patch = (path, body, dry, type = MERGE) =>
  send(`${path}?${MANAGER}${dry ? '&dryRun=All' : ''}`, {method: 'PATCH', body, type});
const remove = (path, dry) => send(`${path}?propagationPolicy=Background${dry ? '&dryRun=All' : ''}`, {method: 'DELETE'});
const workload = (kind, ns, name) => now().workloads.find(item => item.kind === kind && item.ns === ns && item.name === name);
const nodeOf = name => now().nodes.find(node => node.name === name);
const wait = ms =>
  new Promise(resolve => {
    setTimeout(resolve, ms);
  });

const CHANGE_CAUSE = 'kubernetes.io/change-cause';

/** The template of the revision before the current one, as `steer rollout undo` takes it. */
async function former(ns, name) {
  const [deployment, sets] = await Promise.all([get(pathOf('Deployment', ns, name)), get(pathOf('ReplicaSet', ns))]);
  const revision = ({metadata}) => +metadata.annotations?.['deployment.kubernetes.io/revision'] || 0;
  const own = sets.items.filter(({metadata}) => metadata.ownerReferences?.some(({uid}) => uid === deployment.metadata.uid));
  const set = own.sort((a, b) => revision(b) - revision(a))[1];
  if (!set) throw new Refused(404, 'There is no previous revision.');
  const earlier = structuredClone(set.spec.template);
  const labels = earlier.metadata?.labels ?? {};
  delete labels['pod-template-hash'];
  const current = deployment.spec.template;
  const {template, note} = await sendRollback({of: 'deployment', namespace: ns, name, current, earlier});
  return {revision: revision(set), template, note, now: current, cause: set.metadata.annotations?.[CHANGE_CAUSE]};
}

const imageOf = ({spec}) => spec.containers.map(({image, command}) => image || command?.join(' ')).join(', ');

/** Describes what a new pod template does to the pods of a workload. */
function rollout({paused, onDelete, pods}) {
  if (paused) return 'The Deployment is paused, so pods will not be replaced until you resume it.';
  if (onDelete) return 'Its update strategy is OnDelete, so pods will not be replaced until you delete them.';
  return `${own(alive(pods).length, 'is', 'are')} replaced according to its update strategy.`;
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
  send: dry => remove(path, dry),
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
  send: async (dry, _, __, say) => {
    await remove(pathOf('Node', '', name), dry);
    if (dry) return;
    say('The Node was deleted. Waiting for its replacement…');
    const isBack = node => node && node.uid !== uid && !node.lost;
    for (const until = Date.now() + RECREATION; !isBack(nodeOf(name)); await wait(200)) {
      if (Date.now() > until) throw Error(`The Node was deleted, but no new one is ready. Run: steer why node/${name}`);
    }
  },
});

/**
 * The actions: {title, ns, text, yes, done, send(dry, value)}. `text` may depend on a numeric input (`value`).
 * `look` runs first, to fetch details from the server. `done` says only what `send` has achieved.
 */
const ACTIONS = {
  scale(kind, ns, name, wanted) {
    const {replicas} = workload(kind, ns, name);
    const scaler = now().autoscalers.find(({target, ns: of}) => of === ns && target.name === name);
    const change = value =>
      value === replicas
        ? `It already has ${plural(replicas, 'replica')}.`
        : `Replicas: ${replicas} → ${value}.${value ? '' : ' All of its pods are deleted.'}`;
    return {
      title: `Scale ${name}`,
      ns,
      yes: 'Scale',
      done: `Replicas set: ${name}`,
      value: wanted ?? replicas,
      text: value => `${change(value)}${scaler ? ` The autoscaler ${scaler.name} may override this.` : ''}`,
      send: (dry, value) => patch(`${pathOf(kind, ns, name)}/scale`, {spec: {replicas: value}}, dry),
    };
  },
  restart(kind, ns, name) {
    const annotations = {'kubectl.kubernetes.io/restartedAt': new Date().toISOString().replace(/\.\d+/, '')};
    return {
      title: `Restart ${name}`,
      ns,
      yes: 'Restart',
      done: `Restart requested: ${name}`,
      text: () => rollout(workload(kind, ns, name)),
      send: dry => patch(pathOf(kind, ns, name), {spec: {template: {metadata: {annotations}}}}, dry),
    };
  },
  undo(kind, ns, name) {
    return {
      title: `Roll back ${name}`,
      ns,
      yes: 'Roll back',
      done: `Rollback requested: ${name}`,
      look: () => former(ns, name),
      text: (_, {revision, template, note, now}) => {
        const [from, to] = [now, template].map(imageOf);
        const images = from === to ? '' : `: ${from} → ${to}`;
        return (
          `This restores the pod template from revision ${revision}${images}. ` + rollout(workload(kind, ns, name)) + note
        );
      },
      send: (dry, _, {template, cause}) =>
        patch(
          pathOf(kind, ns, name),
          [
            {op: 'replace', path: '/spec/template', value: template},
            // The revision would otherwise get the cause of the one that it replaces.
            ...(cause ? [{op: 'add', path: `/metadata/annotations/${CHANGE_CAUSE.replace('/', '~1')}`, value: cause}] : []),
          ],
          dry,
          'application/json-patch+json',
        ),
    };
  },
  rollBack,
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
    value: 4,
    unit: 'Cores',
    noDryRun: true,
    text: value => `The node runs as a process on this machine, with ${plural(value, 'core')}.`,
    send: (_, value) => send(`/machines/${value}`, {method: 'POST'}),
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
    send: dry => patch(pathOf('Node', '', name), {spec: {unschedulable: true}}, dry),
  }),
  uncordon: name => ({
    title: `Uncordon ${name}`,
    yes: 'Uncordon',
    done: `Uncordoned: ${name}`,
    text: () => prospect({...nodeOf(name), closed: false}),
    send: dry => patch(pathOf('Node', '', name), {spec: {unschedulable: null}}, dry),
  }),
  drain(name) {
    const pods = alive(nodeOf(name).pods);
    const stay = pods.filter(({workload}) => workload.kind === 'DaemonSet');
    const go = pods.filter(pod => !stay.includes(pod));
    const alone = go.filter(({workload}) => workload.kind === 'Pod');
    const words = [
      `It is cordoned, and ${plural(go.length, 'pod')} ${go.length === 1 ? 'is' : 'are'} evicted as disruption budgets allow.`,
      alone.length && `Pods without a controller are not recreated: ${alone.map(({name}) => name).join(', ')}.`,
      stay.length && `DaemonSet pods that will stay: ${stay.length}.`,
    ];
    return {
      title: `Drain ${name}`,
      yes: 'Drain',
      done: `Evictions accepted: ${name}`,
      text: () => words.filter(Boolean).join(' '),
      send: async (dry, _, __, say) => {
        await patch(pathOf('Node', '', name), {spec: {unschedulable: true}}, dry);
        if (!dry) await evict(go, say);
      },
    };
  },
  fail(name) {
    return {
      title: `Simulate a failure of ${name}`,
      yes: 'Mark as out of service',
      done: `Out of service: ${name}`,
      text: () =>
        `This adds the ${OFF.key} taint, which evicts all pods that do not tolerate it. ` +
        '"Return to service" removes the taint.',
      send: dry =>
        patch(
          pathOf('Node', '', name),
          {spec: {taints: [...nodeOf(name).taints, {...OFF, timeAdded: new Date().toISOString().replace(/\.\d+/, '')}]}},
          dry,
        ),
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
      send: dry => patch(pathOf('Node', '', name), {spec: {taints: nodeOf(name).taints.filter(({key}) => key !== OFF.key)}}, dry),
    };
  },
};

/** Evicts pods, and retries those that a disruption budget blocks. */
async function evict(pods, say) {
  const open = new Set(pods);
  const until = Date.now() + 300e3;
  while (open.size && Date.now() < until) {
    let held = '';
    for (const pod of open) {
      try {
        const body = {apiVersion: 'policy/v1', kind: 'Eviction', metadata: {name: pod.name, namespace: pod.ns}};
        await send(`${pathOf('Pod', pod.ns, pod.name)}/eviction`, {method: 'POST', body});
        open.delete(pod);
      } catch (error) {
        if (error.code === 404) open.delete(pod);
        else if (error.code === 429) held = error.message;
        else throw error;
      }
      say(`Evicted: ${pods.length - open.size} of ${plural(pods.length, 'pod')}.${held && ` ${held}`}`);
    }
    if (open.size) await wait(2000);
  }
  if (open.size) throw new Refused(429, `Disruption budgets have blocked ${plural(open.size, 'eviction')} for 5 minutes.`);
}

/** Opens the dialog of an action, and reports the result through `said`. */
export async function ask(dialog, [verb, ...about], said) {
  const action = ACTIONS[verb](...about);
  const answer = h('p.answer', {role: 'status'});
  const text = h('p');
  const yes = h('button.button.strong', {disabled: ''}, action.yes);
  const no = h('button.button', {value: 'no', formnovalidate: ''}, 'Cancel');
  const unit = action.unit ?? 'Replicas';
  const input =
    action.value !== undefined && h('input', {type: 'number', min: 0, max: 10000, value: action.value, 'aria-label': unit});
  const form = h(
    'form',
    {method: 'dialog'},
    h('h2', {id: 'asked'}, `${action.title}?`),
    action.ns && h('p.empty', `In namespace ${action.ns}`),
    input && h('label', unit, input),
    text,
    answer,
    h('div.actions', yes, no),
  );
  dialog.replaceChildren(form);
  dialog.showModal();
  (input || no).focus();
  const value = () => (input ? input.valueAsNumber : undefined);
  let checks = 0;
  let looked;
  const refuse = ({message}) => {
    answer.textContent = message;
    answer.dataset.bad = '';
    yes.disabled = true;
  };
  const check = async () => {
    const own = ++checks;
    yes.disabled = true;
    answer.textContent = '';
    try {
      if (input && !(value() >= 0 && Number.isInteger(value()))) throw Error('Enter a whole number, 0 or more.');
      looked ??= action.look ? await action.look() : {};
      text.textContent = action.text(value(), looked);
      if (!action.noDryRun) await action.send(true, value(), looked, () => {});
      if (own !== checks) return;
      delete answer.dataset.bad;
      answer.textContent = action.noDryRun ? '' : 'The dry run succeeded.';
      yes.disabled = false;
    } catch (error) {
      if (own === checks) refuse(error);
    }
  };
  input?.addEventListener?.('input', check);
  form.addEventListener('submit', async event => {
    if (event.submitter === no) return;
    event.preventDefault();
    if (yes.disabled) return;
    yes.disabled = true;
    answer.textContent = 'Working…';
    // Closing the dialog does not stop the action.
    no.textContent = 'Close';
    try {
      await action.send(false, value(), looked, message => {
        answer.textContent = message;
      });
      // Another dialog may have opened during a long action.
      if (form.isConnected) dialog.close();
      forget();
      said(action.done);
      if (action.after) location.hash = action.after;
    } catch (error) {
      refuse(error);
      if (!dialog.open || !form.isConnected) said(`Failed: ${action.title}`);
    }
  });
  await check();
}
