// User actions. Each describes its effect, is validated by a dry run, and runs after confirmation.
import {forget, get, Refused, send} from './api.js';
import {now} from './cluster.js';
import {h, own, plural} from './dom.js';
import {pathOf} from './history.js';
import {alive} from './parts.js';

const MERGE = 'application/merge-patch+json';
const MANAGER = 'fieldManager=dashboard';
const OFF = {key: 'node.kubernetes.io/out-of-service', value: 'simulated', effect: 'NoExecute'};
const patch = (path, body, dry, type = MERGE) =>
  send(`${path}?${MANAGER}${dry ? '&dryRun=All' : ''}`, {method: 'PATCH', body, type});
const remove = (path, dry) => send(`${path}?propagationPolicy=Background${dry ? '&dryRun=All' : ''}`, {method: 'DELETE'});
const workload = (kind, ns, name) => now().workloads.find(item => item.kind === kind && item.ns === ns && item.name === name);
const nodeOf = name => now().nodes.find(node => node.name === name);
const wait = ms =>
  new Promise(resolve => {
    setTimeout(resolve, ms);
  });

/** The template of the revision before the current one, as `kubectl rollout undo` takes it. */
async function former(ns, name) {
  const [deployment, sets] = await Promise.all([get(pathOf('Deployment', ns, name)), get(pathOf('ReplicaSet', ns))]);
  const revision = ({metadata}) => +metadata.annotations?.['deployment.kubernetes.io/revision'] || 0;
  const own = sets.items.filter(({metadata}) => metadata.ownerReferences?.some(({uid}) => uid === deployment.metadata.uid));
  const set = own.sort((a, b) => revision(b) - revision(a))[1];
  if (!set) throw new Refused(404, 'There is no revision before this one.');
  const template = structuredClone(set.spec.template);
  const labels = template.metadata?.labels ?? {};
  delete labels['pod-template-hash'];
  return {revision: revision(set), template, now: deployment.spec.template};
}

const imageOf = ({spec}) => spec.containers.map(({image, command}) => image || command?.join(' ')).join(', ');

/**
 * The actions: {title, text, yes, send(dry, value)}. `text` may depend on a numeric input (`value`).
 * `look` runs first, to fetch details from the server.
 */
const ACTIONS = {
  scale(kind, ns, name, wanted) {
    const {replicas} = workload(kind, ns, name);
    const scaler = now().autoscalers.find(({target, ns: of}) => of === ns && target.name === name);
    const change = value =>
      value > replicas
        ? `${plural(value - replicas, 'pod')} more: ${replicas} → ${value}.`
        : value < replicas
          ? `${plural(replicas - value, 'pod')} fewer: ${replicas} → ${value}.${value ? '' : ' Nothing of it runs then.'}`
          : `It has ${plural(replicas, 'pod')} already.`;
    return {
      title: `Scale ${name}`,
      yes: 'Scale',
      value: wanted ?? replicas,
      text: value => `${change(value)}${scaler ? ` Its autoscaler ${scaler.name} decides again soon.` : ''}`,
      send: (dry, value) => patch(`${pathOf(kind, ns, name)}/scale`, {spec: {replicas: value}}, dry),
    };
  },
  restart(kind, ns, name) {
    const annotations = {'kubectl.kubernetes.io/restartedAt': new Date().toISOString().replace(/\.\d+/, '')};
    return {
      title: `Restart ${name}`,
      yes: 'Restart',
      text: () => `${own(alive(workload(kind, ns, name).pods).length, 'is', 'are')} replaced, as its strategy says.`,
      send: dry => patch(pathOf(kind, ns, name), {spec: {template: {metadata: {annotations}}}}, dry),
    };
  },
  undo(kind, ns, name) {
    return {
      title: `Roll back ${name}`,
      yes: 'Roll back',
      look: () => former(ns, name),
      text: (_, {revision, template, now}) => {
        const [from, to] = [now, template].map(imageOf);
        return `Its pods get the template of revision ${revision}${from === to ? '' : `: ${from} → ${to}`}.`;
      },
      send: (dry, _, {template}) =>
        patch(
          pathOf(kind, ns, name),
          [{op: 'replace', path: '/spec/template', value: template}],
          dry,
          'application/json-patch+json',
        ),
    };
  },
  delete(kind, ns, name) {
    const found = kind === 'Pod' ? now().pods.find(pod => pod.ns === ns && pod.name === name) : workload(kind, ns, name);
    const text =
      kind === 'Service'
        ? 'Nothing finds its pods by this name any more. The pods stay.'
        : kind === 'Pod'
          ? found?.workload.kind === 'Pod'
            ? 'Nothing makes it again.'
            : `${found?.workload.name} makes a new one at once.`
          : `${own(found?.pods.length ?? 0, 'is', 'are')} deleted, too. Nothing makes ${found?.pods.length === 1 ? 'it' : 'them'} again.`;
    return {
      title: `Delete ${name}`,
      yes: 'Delete',
      text: () => text,
      send: dry => remove(pathOf(kind, ns, name), dry),
      after: kind === 'Pod' ? undefined : '#/workloads',
    };
  },
  addNode: () => ({
    title: 'Add a node',
    yes: 'Add',
    value: 4,
    unit: 'Cores',
    noDryRun: true,
    text: value => `It is a process on this machine, and offers ${plural(value, 'core')}.`,
    send: (_, value) => send(`/machines/${value}`, {method: 'POST'}),
  }),
  deleteNode: name => ({
    title: `Delete ${name}`,
    yes: 'Delete',
    noDryRun: true,
    text: () => 'Its process ends. It must have no pods, unless it has failed for good.',
    send: () => send(`/machines/${encodeURIComponent(name)}`, {method: 'DELETE'}),
    after: '#/map',
  }),
  cordon: name => ({
    title: `Cordon ${name}`,
    yes: 'Cordon',
    text: () => `It gets no new pods. ${own(alive(nodeOf(name).pods).length, 'stays', 'stay')}.`,
    send: dry => patch(pathOf('Node', '', name), {spec: {unschedulable: true}}, dry),
  }),
  uncordon: name => ({
    title: `Uncordon ${name}`,
    yes: 'Uncordon',
    text: () => 'It gets new pods again.',
    send: dry => patch(pathOf('Node', '', name), {spec: {unschedulable: null}}, dry),
  }),
  drain(name) {
    const pods = alive(nodeOf(name).pods);
    const stay = pods.filter(({workload}) => workload.kind === 'DaemonSet');
    const go = pods.filter(pod => !stay.includes(pod));
    const alone = go.filter(({workload}) => workload.kind === 'Pod');
    const words = [
      `It gets no new pods. ${own(go.length, 'is', 'are')} replaced elsewhere, as disruption budgets allow.`,
      alone.length && `Nothing makes ${alone.map(({name}) => name).join(', ')} again.`,
      stay.length && `Pods of DaemonSets stay: ${stay.length}.`,
    ];
    return {
      title: `Drain ${name}`,
      yes: 'Drain',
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
      yes: 'Take it as failed',
      text: () =>
        `The cluster takes it as switched off. ${own(alive(nodeOf(name).pods).length, 'ends and is', 'end and are')} replaced on other nodes. "Bring back" ends this.`,
      send: dry =>
        patch(
          pathOf('Node', '', name),
          {spec: {taints: [...nodeOf(name).taints, {...OFF, timeAdded: new Date().toISOString().replace(/\.\d+/, '')}]}},
          dry,
        ),
    };
  },
  recover: name => ({
    title: `Bring ${name} back`,
    yes: 'Bring back',
    text: () => 'It gets pods again.',
    send: dry => patch(pathOf('Node', '', name), {spec: {taints: nodeOf(name).taints.filter(({key}) => key !== OFF.key)}}, dry),
  }),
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
      say(`Asked to leave: ${pods.length - open.size} of ${plural(pods.length, 'pod')}.${held && ` ${held}`}`);
    }
    if (open.size) await wait(2000);
  }
  if (open.size) throw new Refused(429, `Disruption budgets hold ${plural(open.size, 'pod')} for 5 minutes already.`);
}

/** Opens the dialog of an action, and reports the result through `said`. */
export async function ask(dialog, [verb, ...about], said) {
  const action = ACTIONS[verb](...about);
  const answer = h('p.answer', {role: 'status'});
  const text = h('p');
  const yes = h('button.button.strong', {disabled: ''}, action.yes);
  const no = h('button.button', {value: 'no'}, 'Cancel');
  const unit = action.unit ?? 'Pods';
  const input =
    action.value !== undefined && h('input', {type: 'number', min: 0, max: 10000, value: action.value, 'aria-label': unit});
  const form = h(
    'form',
    {method: 'dialog'},
    h('h2', {id: 'asked'}, `${action.title}?`),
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
      if (input && !(value() >= 0 && Number.isInteger(value()))) throw Error('Write a number from 0 on.');
      looked ??= action.look ? await action.look() : {};
      text.textContent = action.text(value(), looked);
      if (!action.noDryRun) await action.send(true, value(), looked, () => {});
      if (own !== checks) return;
      delete answer.dataset.bad;
      answer.textContent = action.noDryRun ? '' : 'A dry run went well.';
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
    try {
      await action.send(false, value(), looked, message => {
        answer.textContent = message;
      });
      dialog.close();
      forget();
      said(`Done: ${action.title}`);
      if (action.after) location.hash = action.after;
    } catch (error) {
      refuse(error);
    }
  });
  await check();
}
