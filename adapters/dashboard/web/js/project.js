// The page of one project: its URLs, services, health, releases, previews and volumes.
import {MOST_ROUTES, routeLink, urls} from './applications.js';
import {link as connection} from './cluster.js';
import {h, plural, podsReady, sentence, span} from './dom.js';
import {diagnosis, failedReleases, findingList, findings} from './findings.js';
import {isWatched, useList} from './kinds.js';
import {logs, ownerIds} from './logs.js';
import {address, columns, exact, facts, head, mark, note, page, pagedRows, projectPage, ready, section, workloadRows} from './parts.js';
import {membersOf, podsOf, previewOf, PREVIEWS} from './projects.js';
import {releaseView} from './release-page.js';
import {
  currentOf,
  detailsOf,
  messageOf,
  recordedWorkloads,
  releasePage,
  releaseRows,
  runningOf,
  statusOf,
  useContents,
  useReleases,
} from './releases.js';
import {user} from './sign-in.js';
import {useClaims, volumes} from './volumes.js';

/** Returns the note for a list that has no rows to show. */
const placeholder = ({error, loading}, what, empty) =>
  note(error ? `The ${what} could not be listed: ${error.message}` : loading ? 'Loading…' : empty);

function releasesOf(world, ns, name) {
  const list = useReleases(world, ns);
  const items = list.items.filter(({spec}) => spec.project === name);
  return {...list, items, hasOthers: items.length < list.items.length};
}

/** Returns the findings about any of a project's objects. */
function problemsOf(world, ns, {workloads, services, routes}, claims, releases) {
  const ids = new Set([
    ...workloads.flatMap(({kind, name, pods}) => [`${kind}/${name}`, ...pods.map(pod => `Pod/${pod.name}`)]),
    ...services.map(({name}) => `Service/${name}`),
    ...routes.items.map(({kind, object}) => `${kind.kind}/${object.metadata.name}`),
    ...claims.map(({metadata}) => `PersistentVolumeClaim/${metadata.name}`),
    ...releases.map(({metadata}) => `Release/${metadata.name}`),
  ]);
  const isMember = ({kind, namespace, name}) => namespace === ns && ids.has(`${kind}/${name}`);
  const needsBackups = ({reason}) => claims.length > 0 && reason.startsWith('Backup');
  return findings(world).filter(finding => finding.objects.some(isMember) || needsBackups(finding));
}

function health(world, place, workloads, problems, hasFailedRelease) {
  const {pods, wanted} = podsOf(workloads);
  const {data, error} = diagnosis(world);
  const isShort = ready(pods) < wanted;
  const hasFailed = problems.some(({state}) => state === 'fails') || pods.some(({state}) => state === 'fails');
  return [
    mark(hasFailed ? 'fails' : isShort || problems.length || hasFailedRelease ? 'waits' : wanted ? 'ready' : 'done'),
    place,
    wanted ? `${podsReady(ready(pods), wanted)}. ` : 'No services are running. ',
    problems.length > 0 && `${plural(problems.length, 'problem')} found. `,
    hasFailedRelease && 'The latest release failed. ',
    !problems.length && !hasFailedRelease && !isShort && wanted > 0 && data && !error && 'No problems found. ',
    error && wanted > 0 && 'The diagnosis is unavailable. ',
  ];
}

/** Returns "Preview NAME of …" if the namespace is a preview, or else the namespace. */
function placeOf(world, ns, name) {
  const {metadata} = previewOf(world, ns) ?? {};
  if (!metadata) return `Project in ${ns}. `;
  return [`Preview ${metadata.name} of `, h('a.inward', {href: projectPage(metadata.namespace, name)}, name), '. '];
}

function urlRows(world, routes) {
  if (world.revision) return note('URLs are shown only for the present.');
  if (!routes.items.length) return placeholder(routes, 'Ingresses', 'No Ingress or route leads to this project.');
  return pagedRows(['URL', 'Ingress or route'], routes.items, route => [urls(route), routeLink(route)], MOST_ROUTES);
}

function ports(services) {
  const shown = services.filter(({ports}) => ports.length);
  const line = ({ns, name, ports}) => [h('a', {href: address('service', ns, name)}, name), ports.join(', ')];
  return shown.length > 0 && section('Ports', pagedRows(['Service', 'Ports'], shown, line));
}

function currentRelease(world, releases) {
  const {items} = releases;
  if (!items.length) return placeholder(releases, 'releases', ['No releases yet. Run ', h('code', 'steer deploy'), ' to create one.']);
  const current = currentOf(items);
  const [latest] = items;
  const link = release => h('a.inward', {href: releasePage(release)}, `Release ${release.spec.number}`);
  return [
    current
      ? facts([['Release', link(current)], ['Result', sentence(messageOf(world, current, items))], ...detailsOf(current, world.time)])
      : note('No release has succeeded yet.'),
    latest !== current &&
      h('p.quote', mark(runningOf([latest]) ? 'starts' : 'fails'), link(latest), runningOf([latest]) ? ' is in progress.' : ' failed.'),
  ];
}

function previewRow(world, name, {preview: {metadata, spec, status}, releases}) {
  const ns = status?.namespace;
  const [latest] = releases.items;
  const routes = latest && !world.revision ? membersOf(world, ns, name).routes.items : [];
  return [
    [
      latest && isWatched(ns) ? h('a.inward', {href: projectPage(ns, name)}, metadata.name) : h('b', metadata.name),
      routes.slice(0, MOST_ROUTES).map(urls),
      h('small.message', status?.refusal ?? `Expires in ${span(Date.parse(spec.expiresAt) - world.time)}`),
    ],
    latest ? h('span.status', statusOf(latest, [])) : releases.error ? 'Unknown' : 'None yet',
  ];
}

/** A Preview belongs to a namespace, so only the releases inside it tell which of the namespace's projects it is for. */
function previews(world, ns, name) {
  const list = useList(PREVIEWS, ns, exact(world));
  const all = list.items.map(preview => ({
    preview,
    releases: preview.status?.namespace ? releasesOf(world, preview.status.namespace, name) : {items: []},
  }));
  const own = all.filter(({releases}) => !releases.loading && (releases.items.length || !releases.hasOthers));
  const loading = list.loading || all.some(({releases}) => releases.loading);
  return section(
    'Previews',
    own.length
      ? pagedRows(['Preview', 'Last release'], own, entry => previewRow(world, name, entry), 20)
      : placeholder({...list, loading}, 'previews', ['No previews. Run ', h('code', 'steer deploy --preview NAME'), ' to create one.']),
  );
}

/** Shows #/project/NAMESPACE/NAME, or one of the project's releases if a number follows. */
export function project(world, path) {
  const [ns, name, number] = path;
  const notice = text => page(head(name || 'No project', text, [['Overview', '#/']]));
  if (!ns || !name) return notice('Choose a project on the overview.');
  if (!isWatched(ns)) return notice(`This dashboard does not show the namespace ${ns}. If you were just given access, reload the page.`);
  const releases = releasesOf(world, ns, name);
  const current = currentOf(releases.items);
  // Read-only users cannot read Secrets, so there is no point in asking.
  const recorded = current && user?.canWrite ? useContents(current).data?.objects : undefined;
  const members = membersOf(world, ns, name, new Set(recorded));
  const {workloads, services, routes} = members;
  if (!connection.ready || releases.loading) return notice('Loading…');
  if (number && releases.error) return notice(`The releases could not be listed: ${releases.error.message}`);
  if (number) return releaseView(world, path, releases.items, workloads);
  const claims = useClaims(world, ns, members);
  if (![releases.items, workloads, services, claims.items].some(list => list.length)) {
    return notice(claims.loading ? 'Loading…' : `There is no project with this name in ${ns}.`);
  }
  const problems = problemsOf(world, ns, members, claims.items, releases.items);
  const failed = failedReleases(releases.items);
  const owners = [...ownerIds(world, workloads), ...((current && recordedWorkloads(current)) ?? [])];
  return h(
    'div.page.project',
    h(
      'div',
      head(name, health(world, placeOf(world, ns, name), workloads, problems, failed.length > 0), [['Graph', address('graph', ns)]]),
      findingList([...problems, ...failed], world.time),
    ),
    columns(
      [
        section('URLs', urlRows(world, routes)),
        section('Services', workloadRows(workloads, world.time) || note('This project has no services.')),
        ports(services),
      ],
      [
        section('Current release', currentRelease(world, releases)),
        previews(world, ns, name),
        volumes(world, claims, workloads),
      ],
    ),
    h(
      'div',
      releases.items.length > 0 &&
        section('Release history', releaseRows(world, releases.items), note('Open a release to see its diff and logs.')),
    ),
    owners.length > 0 && section('Logs', logs(world, {ns, owners})),
  );
}
