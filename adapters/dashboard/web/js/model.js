// View models of API objects. Pods keep few fields, since there can be thousands.

const UNITS = {
  n: 1e-9,
  u: 1e-6,
  m: 1e-3,
  '': 1,
  k: 1e3,
  M: 1e6,
  G: 1e9,
  T: 1e12,
  P: 1e15,
  Ki: 2 ** 10,
  Mi: 2 ** 20,
  Gi: 2 ** 30,
  Ti: 2 ** 40,
  Pi: 2 ** 50,
};
const GIB = 2 ** 30;

/** Parses a quantity. Returns 0 if it is missing. */
export function amount(quantity) {
  const [, number, unit] = /^([-+]?\d*\.?\d+(?:e[-+]?\d+)?)([numkMGTP]?i?)$/i.exec(quantity ?? '') ?? [];
  return number * (UNITS[unit] ?? 1) || 0;
}
export const cores = quantities => amount(quantities?.cpu);
export const gib = quantities => amount(quantities?.memory) / GIB;

const BAD = /BackOff|^Err|Error$|Invalid|Failed|NeverPull/;
const time = text => Date.parse(text) || 0;
const condition = ({status}, type) => status?.conditions?.find(condition => condition.type === type);

/** Returns the project in the name of a Release, which is PROJECT-NUMBER. */
export const projectOfRelease = name => /^(.+)-\d+$/.exec(name)?.[1];

/** Returns the project of an object: the one whose release last wrote it, or else its Compose project. */
export function projectOf({labels, annotations}) {
  const released = projectOfRelease(annotations?.['steersman.io/release']?.split('/')[0] ?? '');
  // Releases spell a Compose project's name as a DNS label, so `my_shop` becomes `my-shop`.
  const composed = labels?.['steersman.io/project']?.toLowerCase().replace(/[^a-z\d]/g, '-');
  return released || composed || undefined;
}

/** Returns a pod's image, or else its program. The arguments may contain passwords. */
const imageOf = ({containers: [first] = []}) => first?.image || first?.command?.[0] || '';

/** Returns the problem of a container, if any. */
const trouble = ({state}) => (BAD.test(state?.waiting?.reason ?? '') ? state.waiting : null);

/** Returns the claims, ConfigMaps and Secrets to which a pod refers: {kind, name, optional}. */
function uses(spec, podName) {
  const found = [];
  const add = (kind, source, name = source?.name) => name && found.push({kind, name, optional: source?.optional});
  // Every pod has the volume with its token, which would connect all of them.
  for (const volume of (spec.volumes ?? []).filter(({name}) => !name.startsWith('kube-api-access-'))) {
    add('PersistentVolumeClaim', volume.persistentVolumeClaim, volume.persistentVolumeClaim?.claimName);
    if (volume.ephemeral && podName) add('PersistentVolumeClaim', {name: `${podName}-${volume.name}`});
    for (const {configMap, secret} of [volume, ...(volume.projected?.sources ?? [])]) {
      add('ConfigMap', configMap);
      add('Secret', secret, secret?.secretName);
    }
  }
  for (const {env, envFrom} of [...(spec.initContainers ?? []), ...(spec.containers ?? [])]) {
    for (const source of [...(envFrom ?? []), ...(env ?? []).map(({valueFrom}) => valueFrom ?? {})]) {
      add('ConfigMap', source.configMapRef ?? source.configMapKeyRef);
      add('Secret', source.secretRef ?? source.secretKeyRef);
    }
  }
  for (const {name} of spec.imagePullSecrets ?? []) add('Secret', {name, optional: true});
  return found;
}

const READ = {
  pods({metadata, spec, status = {}}, {requests, isReserved}) {
    const containers = [status.initContainerStatuses, status.containerStatuses, status.ephemeralContainerStatuses].flatMap(
      list => list ?? [],
    );
    const wrong = containers.map(trouble).find(Boolean);
    const ready = condition({status}, 'Ready');
    const owner = metadata.ownerReferences?.find(({controller}) => controller);
    const placed = condition({status}, 'PodScheduled');
    return {
      uid: metadata.uid,
      ns: metadata.namespace,
      name: metadata.name,
      labels: metadata.labels ?? {},
      owner,
      nodeName: spec.nodeName,
      cpu: requests.cpuMilli / 1000,
      memory: requests.memoryBytes / GIB,
      isReserved,
      image: imageOf(spec),
      runtime: spec.runtimeClassName ?? '',
      // The containers that have started.
      containers: containers
        .filter(({state, restartCount, lastState}) => !state?.waiting || restartCount || lastState?.terminated)
        .map(({name, state}) => ({name, isRunning: !!state?.running})),
      uses: uses(spec, metadata.name),
      phase: status.phase ?? 'Pending',
      wrong,
      ready: ready?.status === 'True',
      created: time(metadata.creationTimestamp),
      ending: metadata.deletionTimestamp,
      since: time((spec.nodeName ? ready : placed)?.lastTransitionTime) || time(metadata.creationTimestamp),
      unplaced: spec.nodeName ? '' : (placed?.message ?? ''),
      ip: status.podIP,
      restarts: containers.reduce((total, {restartCount = 0}) => total + restartCount, 0),
    };
  },
  nodes(object) {
    const {metadata, spec = {}, status = {}} = object;
    const ready = condition(object, 'Ready');
    const life = condition(object, 'Healthy');
    const taints = spec.taints ?? [];
    const lost = ready?.status !== 'True';
    const off = taints.find(({key}) => key === 'node.kubernetes.io/out-of-service');
    return {
      uid: metadata.uid,
      name: metadata.name,
      labels: metadata.labels ?? {},
      lost,
      closed: !!spec.unschedulable,
      off: !!off,
      life: life?.reason,
      told: life?.message,
      since: time(off?.timeAdded) || time(ready?.lastTransitionTime) || time(metadata.creationTimestamp),
      message: ready?.message ?? '',
      cpu: cores(status.allocatable),
      memory: gib(status.allocatable),
      runtimes: (status.runtimeHandlers ?? []).map(({name}) => name),
    };
  },
  services({metadata, spec}) {
    const ports = (spec.ports ?? []).map(({port, protocol, name}) => `${name ? `${name} ` : ''}${port}/${protocol ?? 'TCP'}`);
    return {
      uid: metadata.uid,
      ns: metadata.namespace,
      name: metadata.name,
      project: projectOf(metadata),
      selector: spec.selector,
      type: spec.type ?? 'ClusterIP',
      ports,
      address: spec.clusterIP ?? '',
      created: time(metadata.creationTimestamp),
    };
  },
  autoscalers(object) {
    const {metadata, spec, status = {}} = object;
    const active = condition(object, 'ScalingActive');
    return {
      uid: metadata.uid,
      ns: metadata.namespace,
      name: metadata.name,
      target: spec.scaleTargetRef,
      least: spec.minReplicas ?? 1,
      most: spec.maxReplicas,
      replicas: status.currentReplicas ?? 0,
      wanted: status.desiredReplicas ?? 0,
      scaled: time(status.lastScaleTime),
      idle: active?.status === 'False' ? active.message : '',
      since: time(active?.lastTransitionTime),
      metrics: (spec.metrics ?? []).map((metric, i) => reading(metric, status.currentMetrics?.[i])),
    };
  },
};

/** Formats an autoscaler metric: the current value and the target. */
function reading(metric, now) {
  const kind = metric.type[0].toLowerCase() + metric.type.slice(1);
  const of = metric[kind] ?? {};
  const value = now?.[kind]?.current ?? {};
  const target = of.target ?? {};
  const percent = target.averageUtilization !== undefined;
  const show = values =>
    percent ? values.averageUtilization && `${values.averageUtilization}%` : (values.averageValue ?? values.value);
  return `${of.name ?? of.metric?.name}: ${show(value) ?? 'not measured'}, target ${show(target)}`;
}

/** Workload kinds by source name. */
export const WORKLOADS = {
  deployments: 'Deployment',
  statefulsets: 'StatefulSet',
  daemonsets: 'DaemonSet',
  replicasets: 'ReplicaSet',
  cronjobs: 'CronJob',
  jobs: 'Job',
};

function workload(source, {metadata, spec, status = {}}) {
  const kind = WORKLOADS[source];
  const {spec: template = {}, metadata: podMetadata} = (spec.jobTemplate?.spec ?? spec).template ?? {};
  const wanted = {daemonsets: status.desiredNumberScheduled ?? 0, jobs: spec.completions ?? spec.parallelism ?? 1, cronjobs: 0}[
    source
  ];
  return {
    uid: metadata.uid,
    kind,
    ns: metadata.namespace,
    name: metadata.name,
    project: projectOf(metadata),
    generation: metadata.generation ?? 0,
    owner: metadata.ownerReferences?.find(({controller}) => controller),
    created: time(metadata.creationTimestamp),
    replicas: wanted ?? spec.replicas ?? 1,
    image: imageOf(template),
    runtime: template.runtimeClassName ?? '',
    podLabels: podMetadata?.labels ?? {},
    uses: uses(template),
    claimTemplates: (spec.volumeClaimTemplates ?? []).map(({metadata}) => metadata?.name),
    hostPaths: (template.volumes ?? []).flatMap(({hostPath}) => hostPath?.path ?? []),
    revision: +metadata.annotations?.['deployment.kubernetes.io/revision'] || 0,
    done: condition({status}, 'Complete')?.status === 'True',
    schedule: spec.schedule,
    selector: spec.selector?.matchExpressions
      ? ''
      : Object.entries(spec.selector?.matchLabels ?? {})
          .map(pair => pair.join('='))
          .join(','),
  };
}

/** Converts a source's watch event to the view model of its object. */
export const read = (source, frame) => (WORKLOADS[source] ? workload(source, frame.object) : READ[source](frame.object, frame));

const hues = new Map();

/** Returns a workload's hue from `sea`, stable while the page is open. Consecutive hues differ most. */
function hue(name) {
  if (!hues.has(name)) hues.set(name, 165 + ((hues.size * 44) % 120));
  return hues.get(name);
}

function stateOf(pod) {
  const {wrong, phase, node, ready, ending} = pod;
  if (phase === 'Succeeded') return 'done';
  if (!node) return ending ? 'ends' : 'waits';
  if (node.lost) return 'lost';
  if (ending) return 'ends';
  if (wrong || phase === 'Failed') return 'fails';
  return ready ? 'ready' : 'starts';
}

/** Builds a cluster snapshot from the objects of all sources. Every screen is a function of it. */
export function build(objects, time, hasRoles) {
  const list = source => [...(objects[source]?.values() ?? [])];
  const nodes = list('nodes').sort((a, b) => (a.name < b.name ? -1 : 1));
  // A role in a namespace shows no nodes.
  const hidesNodes = hasRoles && !nodes.length;
  const byName = new Map(nodes.map(node => [node.name, node]));
  const owners = new Map();
  const workloads = new Map();
  nodes.forEach(node => {
    node.pods = [];
  });
  for (const source of Object.keys(WORKLOADS)) {
    for (const item of list(source)) {
      owners.set(item.uid, item);
      // A ReplicaSet with an owner is shown as part of its Deployment.
      if (item.owner) continue;
      item.pods = [];
      workloads.set(
        item.uid,
        Object.assign(item, {hue: hue(item.name), href: `#/workload/${item.kind}/${item.ns}/${item.name}`}),
      );
    }
  }
  const pods = list('pods');
  for (const pod of pods) {
    pod.node = byName.get(pod.nodeName);
    // Pods of a deleted node count as lost until the cluster removes them.
    if (!pod.node && pod.nodeName) pod.node = {name: pod.nodeName, lost: !hidesNodes, pods: [], since: pod.since, gone: true};
    let owner = pod.owner && (owners.get(pod.owner.uid) ?? pod.owner);
    while (owner?.owner) owner = owners.get(owner.owner.uid) ?? owner.owner;
    const uid = owner?.uid ?? pod.uid;
    if (!workloads.has(uid)) {
      const {kind = 'Pod', name = pod.name, apiVersion} = owner ?? {};
      const {ns, image, runtime, created} = pod;
      const href = owner ? `#/workload/${kind}/${ns}/${name}` : `#/pod/${ns}/${name}`;
      workloads.set(uid, {
        uid,
        kind,
        apiVersion,
        ns,
        name,
        image,
        runtime,
        created,
        replicas: owner ? 0 : 1,
        hue: hue(name),
        href,
        pods: [],
      });
    }
    pod.workload = workloads.get(uid);
    pod.state = stateOf(pod);
    pod.workload.pods.push(pod);
    pod.node?.pods.push(pod);
  }
  return {
    time,
    nodes,
    hidesNodes,
    pods,
    owners,
    services: list('services').sort((a, b) => (a.name < b.name ? -1 : 1)),
    autoscalers: list('autoscalers'),
    workloads: [...workloads.values()].sort((a, b) => (a.name === b.name ? (a.ns < b.ns ? -1 : 1) : a.name < b.name ? -1 : 1)),
  };
}

/** Returns whether a service sends traffic to a pod. */
export const selects = ({selector, ns}, pod) =>
  !!selector &&
  ns === pod.ns &&
  Object.keys(selector).length > 0 &&
  Object.entries(selector).every(([key, value]) => pod.labels[key] === value);
