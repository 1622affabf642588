// The relations in a namespace: routes to Services, Services to workloads, owners to pods, and pods to what they use.
import {use} from './api.js';
import {plural} from './dom.js';
import {METADATA, pathIn} from './kinds.js';
import {selects} from './model.js';
import {alive, byHealth, exact, pageOf, ready, stateOf} from './parts.js';

export const COLUMNS = ['Routes', 'Services and owners', 'Workloads', 'ReplicaSets and Jobs', 'Pods', 'Claims and configuration'];
const ROUTES = /^(Ingress\.networking|\w+Route\.gateway\.networking)\.k8s\.io$/;
const USED = ['PersistentVolumeClaim', 'ConfigMap', 'Secret'];
const MOST_PODS = 4; // pods of one owner with their own box

/** Returns the Services to which an Ingress or a route of the Gateway API sends traffic. */
function backends({metadata, spec = {}}) {
  const rules = spec.rules ?? [];
  const ofIngress = [spec.defaultBackend, ...rules.flatMap(({http}) => http?.paths ?? []).map(({backend}) => backend)];
  const ofRoute = rules.flatMap(({backendRefs}) => backendRefs ?? []).filter(({kind = 'Service'}) => kind === 'Service');
  return [...ofIngress.map(backend => backend?.service), ...ofRoute]
    .filter(Boolean)
    .map(({name, namespace = metadata.namespace}) => ({kind: 'Service', namespace, name}));
}

class Boxes extends Map {
  /** Returns the box of an object, and adds it if it is new: {kind, name, href, column, state, note, edges}. */
  of(column, reference) {
    const {kind, name} = reference;
    const key = `${column} ${kind} ${reference.namespace} ${name}`;
    if (!this.has(key)) this.set(key, {kind, name, href: pageOf(reference), column, edges: new Map()});
    return this.get(key);
  }
}

/** Adds workloads with their owners and pods. Returns what Services can select: {ns, labels, box}. */
function addWorkloads(boxes, world, namespace, focus) {
  const owned = ({ns}) => ns === namespace;
  const uses = (box, references) =>
    references?.forEach(({kind, name, optional}) => {
      const used = boxes.of(5, {kind, namespace, name});
      used.required ||= !optional;
      box.edges.set(used, 'uses');
    });
  const custom = owner => boxes.of(1, {...owner, namespace});
  /** Adds a built-in workload and its owners. Returns the boxes from the workload down to this one. */
  const chain = item => {
    const parent = world.owners.get(item.owner?.uid);
    const above = parent && !world.owners.has(parent.owner?.uid) ? chain(parent) : [];
    const box = boxes.of(2 + above.length, {kind: item.kind, namespace, name: item.name});
    if (item.owner) (above[0] ?? custom(item.owner)).edges.set(box, 'owns');
    return [...above, box];
  };
  const selectable = [];
  const podsOf = new Map();
  for (const [, pods] of Map.groupBy(world.pods.filter(owned), ({owner, uid}) => owner?.uid ?? uid)) {
    const [{owner}] = pods;
    const above = world.owners.has(owner?.uid) ? chain(world.owners.get(owner.uid)) : [];
    const parent = above.at(-1) ?? (owner && custom(owner));
    above.forEach(box => podsOf.set(box, (podsOf.get(box) ?? []).concat(pods)));
    pods.sort((a, b) => focus({kind: 'Pod', name: b.name}) - focus({kind: 'Pod', name: a.name}) || byHealth(a, b));
    const rest = pods.length > MOST_PODS + 1 ? pods.length - MOST_PODS : 0;
    pods.forEach((pod, i) => {
      const isRest = rest && i >= MOST_PODS;
      const box = boxes.of(4, {kind: 'Pod', namespace, name: isRest ? `${owner.uid} rest` : pod.name});
      if (isRest) Object.assign(box, {kind: 'Pods', name: plural(rest, 'more pod'), href: pod.workload.href});
      else Object.assign(box, {state: pod.state, note: stateOf(pod)});
      parent?.edges.set(box, 'owns');
      uses(box, pod.uses);
      selectable.push({ns: namespace, labels: pod.labels, box: above[0] ?? box});
    });
  }
  for (const item of [...world.owners.values()].filter(item => owned(item) && !world.owners.has(item.owner?.uid))) {
    const [box] = chain(item);
    if (podsOf.has(box)) continue;
    box.note = 'no pods';
    uses(box, item.uses);
    selectable.push({ns: namespace, labels: item.podLabels, box});
  }
  for (const [box, pods] of podsOf) {
    const running = alive(pods).length;
    if (!running) Object.assign(box, {state: 'done', note: 'completed'});
    else Object.assign(box, {state: ready(pods) === running ? 'ready' : 'starts', note: `${ready(pods)}/${running}`});
  }
  return selectable;
}

/** Returns the boxes of a namespace, and the kinds that could not be read. Pods for which `focus` is true get a box. */
export function relations(world, kinds, namespace, focus) {
  const boxes = new Boxes();
  const unread = [];
  const list = (kind, accept) => {
    const {data, error} = use(`${pathIn(kind, namespace)}?${exact(world)}`, 5000, {accept});
    if (error) unread.push(kind.kind);
    return error ? undefined : data?.items;
  };
  const selectable = addWorkloads(boxes, world, namespace, focus);
  for (const service of world.services.filter(({ns}) => ns === namespace)) {
    const box = boxes.of(1, {kind: 'Service', namespace, name: service.name});
    for (const target of selectable) if (selects(service, target)) box.edges.set(target.box, 'selects');
    if (service.selector && !box.edges.size) Object.assign(box, {state: 'waits', note: 'selects no pods'});
  }
  for (const kind of kinds.filter(({id}) => ROUTES.test(id))) {
    for (const route of list(kind) ?? []) {
      const box = boxes.of(0, {...kind, namespace, name: route.metadata.name});
      for (const backend of backends(route)) {
        const service = boxes.of(1, backend);
        box.edges.set(service, 'routes to');
        if (backend.namespace !== namespace) service.note = `in ${backend.namespace}`;
        else if (!world.services.some(({ns, name}) => ns === namespace && name === backend.name)) {
          Object.assign(service, {state: 'fails', note: 'not found'});
        }
      }
    }
  }
  for (const kind of kinds.filter(({id}) => USED.includes(id))) {
    const used = [...boxes.values()].filter(box => box.column === 5 && box.kind === kind.kind);
    const items = used.length > 0 && list(kind, METADATA);
    if (!items) continue;
    const names = new Set(items.map(({metadata}) => metadata.name));
    for (const box of used.filter(({name}) => !names.has(name))) {
      Object.assign(box, box.required ? {state: 'fails', note: 'not found'} : {note: 'optional, not found'});
    }
  }
  return {boxes: [...boxes.values()], unread};
}
