// The releases of projects.
import {use} from './api.js';
import {link} from './cluster.js';
import {h, plural, span} from './dom.js';
import {useList, useLists} from './kinds.js';
import {paged} from './paging.js';
import {exact, filterBox, head, mark, page, pagedRows, projectPage, section} from './parts.js';
import {user} from './sign-in.js';

const RELEASES = {root: '/apis/steersman.io/v1', resource: 'releases', namespaced: true};
const FINAL = {Succeeded: 'done', Undone: 'fails', Failed: 'fails'};
const TITLES = ['Release', 'Status', 'Age', 'Author', 'Commit', 'Images', 'Action'];
const NONE = 'No releases yet. Run steer deploy to create one.';
const INTERVAL = 1000; // ms between two reads of one namespace's releases, so that a page can follow a deploy

export const phaseOf = ({status}) => status?.phase || 'Pending';
const newestFirst = list => list.toSorted((a, b) => b.spec.number - a.spec.number);
/** Returns the release that a project runs, among its releases with the newest first. */
export const currentOf = list => list.find(release => phaseOf(release) === 'Succeeded');
export const runningOf = list => list.find(release => !Object.hasOwn(FINAL, phaseOf(release)));
const imageOf = ({name, id = ''}) => h('div', name, ' ', h('small', id.replace(/^\w+:/, '').slice(0, 12)));
const authorOf = ({spec}) => spec.author?.replace(/^system:serviceaccount:steersman-access:/, '');
const commitOf = ({spec}) => spec.commit?.replace(/^([0-9a-f]{12})[0-9a-f]+/, '$1');
const ageOf = ({metadata}, time) => span(time - Date.parse(metadata.creationTimestamp));
export const releasePage = ({metadata, spec}, ...base) => projectPage(metadata.namespace, spec.project, spec.number, ...base);

/** Returns the releases in all namespaces that the user can see, newest first: {items, error, loading}. */
export function useAllReleases(world) {
  const {lists, error, loading} = useLists(RELEASES, exact(world), undefined, 3 * INTERVAL);
  return {items: newestFirst(lists.flatMap(({items}) => items ?? [])), error, loading};
}

/** Returns the releases in one namespace, newest first: {items, error, loading}. */
export function useReleases(world, ns) {
  const list = useList(RELEASES, ns, exact(world), INTERVAL);
  return {...list, items: newestFirst(list.items)};
}

/** Returns a release's objects, and its diff from the `base` release, as `use` does. `data` is {objects, changes}. */
export function useContents({metadata, spec}, base) {
  // A later release can reuse the number, so the UID is part of the cache key.
  const query = {namespace: metadata.namespace, project: spec.project, number: spec.number, base: base?.spec.number ?? ''};
  const path = `/release?${new URLSearchParams({...query, uid: metadata.uid})}`;
  const entry = use(path, Infinity);
  // The objects arrive a moment after the release. Each forbidden attempt is a line in the audit log.
  return entry.error ? use(path, entry.error.code === 403 ? 60e3 : 2 * INTERVAL) : entry;
}

/** Returns the IDs of a release's services, or undefined if they are not known. */
export function recordedWorkloads(release) {
  // Read-only users cannot read Secrets, so there is no point in asking.
  const objects = user?.canWrite ? useContents(release).data?.objects : undefined;
  return objects?.filter(id => /^(Deployment|StatefulSet|DaemonSet)\//.test(id));
}

/** Returns whether a project's services have been removed since its current release, as by `steer compose down`. */
export function isRemoved(world, list) {
  const current = currentOf(list);
  if (!current || !link.ready || runningOf(list)) return false;
  const workloads = world.workloads.filter(({ns}) => ns === current.metadata.namespace);
  if (workloads.some(({project}) => project === current.spec.project)) return false;
  const recorded = recordedWorkloads(current);
  if (!recorded) return current.spec.images?.length > 0;
  return recorded.length > 0 && !workloads.some(({kind, name}) => recorded.includes(`${kind}/${name}`));
}

/** Returns a release's progress or result. The result of the current release must not describe pods that are gone. */
export const messageOf = (world, release, list) =>
  release === currentOf(list) && isRemoved(world, list) ? 'its services have since been removed' : release.status?.message;

/** Returns the status of a release, given all releases of its project. */
export function statusOf(release, list) {
  const phase = phaseOf(release);
  if (release !== currentOf(list)) return [mark(FINAL[phase] ?? 'starts'), phase];
  return [mark(release.status.isSiteDown ? 'fails' : 'ready'), `${phase}, current`];
}

/** Returns the details of a release as [term, description] pairs. */
export const detailsOf = (release, time) => [
  ['Rollback', release.spec.rollbackTo && `To release ${release.spec.rollbackTo}`],
  ['Started', `${ageOf(release, time)} ago`],
  ['Author', authorOf(release)],
  ['Commit', commitOf(release)],
  ['Images', release.spec.images?.length > 0 && release.spec.images.map(imageOf)],
];

/** Returns the button that rolls back to a successful release. For the current one, that aborts a deploy or undoes a removal. */
export function rollBackButton(world, release, list) {
  const {metadata, spec} = release;
  const running = runningOf(list.slice(0, 1))?.spec.number;
  const button = {'data-do': JSON.stringify(['rollBack', metadata.namespace, spec.project, spec.number, running])};
  const hasEffect = !!running || release !== currentOf(list) || isRemoved(world, list);
  return phaseOf(release) === 'Succeeded' && hasEffect && h('button.button', button, 'Roll back');
}

/** Returns the table of one project's releases. */
export function releaseRows(world, list) {
  const line = release => {
    const {spec} = release;
    return [
      [
        h('a.number', {href: releasePage(release), 'aria-label': `Release ${spec.number}`}, spec.number),
        spec.rollbackTo && h('small', ` back to ${spec.rollbackTo}`),
      ],
      [statusOf(release, list), h('small.message', messageOf(world, release, list))],
      ageOf(release, world.time),
      authorOf(release),
      commitOf(release),
      spec.images?.map(imageOf),
      rollBackButton(world, release, list),
    ];
  };
  return h('div.releases', pagedRows(TITLES, list, line, 10, list[0].metadata.uid));
}

function project(world, list) {
  const [{metadata, spec}] = list;
  const title = spec.project === metadata.namespace ? spec.project : `${spec.project} in ${metadata.namespace}`;
  return section(h('a.inward', {href: projectPage(metadata.namespace, spec.project)}, title), releaseRows(world, list));
}

export function releases(world, _, filter) {
  const {items: all, error, loading} = useAllReleases(world);
  // A cluster gets the kind with its first release.
  if (error?.code === 404) return page(head('Releases', NONE));
  const projects = [...Map.groupBy(all, ({metadata, spec}) => `${spec.project} ${metadata.namespace}`)];
  const found = projects.filter(([key]) => key.includes(filter)).sort(([a], [b]) => (a < b ? -1 : 1));
  const text = all.length ? `${plural(all.length, 'release')} of ${plural(projects.length, 'project')}.` : NONE;
  return page(
    head('Releases', error?.message ?? (loading ? 'Loading…' : text)),
    all.length > 0 && filterBox(filter, 'Filter by project or namespace'),
    paged('projects', found, 20, shown => shown.map(([, list]) => project(world, list))),
  );
}
