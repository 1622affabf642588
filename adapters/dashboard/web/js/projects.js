// Which projects exist, and which objects belong to each. A project is a name in a namespace, from a Compose file or a release.
import {backends, useRoutes} from './applications.js';
import {count, h, plural} from './dom.js';
import {useLists} from './kinds.js';
import {projectOf, selects} from './model.js';
import {paged} from './paging.js';
import {alive, exact, pips, projectPage, ready, section} from './parts.js';
import {currentOf, runningOf, useAllReleases} from './releases.js';

export const PREVIEWS = {root: '/apis/steersman.io/v1', resource: 'previews', namespaced: true};

/** Returns the Preview that a namespace belongs to, if any. */
export function previewOf(world, ns) {
  const all = ns.includes('-preview-') ? useLists(PREVIEWS, exact(world)).lists.flatMap(({items}) => items ?? []) : [];
  return all.find(({status}) => status?.namespace === ns);
}

/** Returns all projects that the user can see, by name: {ns, name, href, workloads, releases}. */
export function projects(world) {
  const found = new Map();
  const entry = (ns, name) => {
    const key = `${name} ${ns}`;
    if (!found.has(key)) found.set(key, {ns, name, href: projectPage(ns, name), workloads: [], releases: []});
    return found.get(key);
  };
  for (const workload of world.workloads) if (workload.project) entry(workload.ns, workload.project).workloads.push(workload);
  for (const release of useAllReleases(world).items) entry(release.metadata.namespace, release.spec.project).releases.push(release);
  return [...found.keys()].sort().map(key => found.get(key));
}

/**
 * Returns a project's {workloads, services, routes}, and `owns(kind, metadata)` for other kinds.
 *
 * A release leaves no annotation on an object that it did not have to change, so the current release's `record` (a set
 * of KIND/NAME) completes the list if the user can read it. An object without a project also counts if it sends traffic to this one.
 */
export function membersOf(world, ns, name, record) {
  const has = (kind, object) => (object.project ? object.project === name : !!record?.has(`${kind}/${object.name}`));
  const owns = (kind, metadata) => has(kind, {name: metadata.name, project: projectOf(metadata)});
  const workloads = world.workloads.filter(workload => workload.ns === ns && has(workload.kind, workload));
  const isFrontOfWorkload = service => workloads.some(({podLabels}) => selects(service, {ns, labels: podLabels ?? {}}));
  const services = world.services.filter(
    service => service.ns === ns && (has('Service', service) || (!service.project && isFrontOfWorkload(service))),
  );
  const isFrontOfService = route => backends(route).some(backend => services.some(service => service.name === backend));
  const routes = useRoutes(ns);
  const items = routes.items.filter(
    ({kind, object}) => owns(kind.kind, object.metadata) || (!projectOf(object.metadata) && isFrontOfService(object)),
  );
  return {workloads, services, routes: {...routes, items}, owns};
}

/** Returns the pods of some workloads that have not completed, and the number that should be ready. */
export function podsOf(workloads) {
  const lasting = workloads.filter(({kind}) => kind !== 'Job' && kind !== 'CronJob');
  const wanted = lasting.reduce((total, {replicas, pods}) => total + Math.max(replicas, ready(pods)), 0);
  return {pods: alive(lasting.flatMap(({pods}) => pods)), wanted};
}

function releaseSummary(releases) {
  const running = runningOf(releases);
  if (running) return `release ${running.spec.number} in progress`;
  const current = currentOf(releases);
  return current ? `release ${current.spec.number}` : releases.length > 0 && 'no successful release';
}

/** Returns the overview's section with a link to each project. */
export function projectList(world) {
  const all = projects(world);
  const line = ({ns, name, href, workloads, releases}) => {
    const {pods, wanted} = podsOf(workloads);
    const preview = previewOf(world, ns);
    return h(
      'li',
      h(
        'a',
        {href},
        h('b', name, preview && [' ', h('span.badge', `preview ${preview.metadata.name}`)]),
        h('small', [ns, releaseSummary(releases)].filter(Boolean).join(' · ')),
        pips(pods),
        h('small.use', workloads.length > 0 && plural(workloads.length, 'service')),
        h('strong', workloads.length ? `${count(ready(pods))}/${count(wanted)}` : '–'),
      ),
    );
  };
  return all.length > 0 && section('Projects', paged('projects', all, 50, shown => h('ul.workloads', shown.map(line))));
}
