// Helm releases, from the Secrets in which Helm keeps one revision each. Their values and manifests are never shown.
import {use} from './api.js';
import {bytesOf, h, plural, span} from './dom.js';
import {METADATA, pathIn, useLists} from './kinds.js';
import {address, exact, filterBox, head, mark, page, pagedRows} from './parts.js';

const SECRETS = {root: '/api/v1', resource: 'secrets', namespaced: true};
const SELECTOR = 'labelSelector=owner%3Dhelm&fieldSelector=type%3Dhelm.sh%2Frelease.v1';
const STATES = {deployed: 'ready', failed: 'fails', superseded: 'done', uninstalled: 'done'};
const MOST = 50; // rows; each needs a request
const MOST_BYTES = 32 << 20; // size of an unpacked release

/** Returns what the pages show of a Secret. Helm stores JSON with gzip and base64, and the API adds base64 again. */
async function summary({data}) {
  const bytes = bytesOf(atob(data.release));
  let size = 0;
  const limit = new TransformStream({
    transform(chunk, output) {
      if ((size += chunk.length) > MOST_BYTES) throw Error('The release is too large.');
      output.enqueue(chunk);
    },
  });
  const stream = new Blob([bytes]).stream();
  const json = bytes[0] === 0x1f ? stream.pipeThrough(new DecompressionStream('gzip')).pipeThrough(limit) : stream;
  const {chart, info} = await new Response(json).json();
  const {name, version, appVersion} = chart.metadata;
  return {name, version, appVersion, updated: Date.parse(info.last_deployed), description: info.description};
}

/** Returns the revisions of all releases, newest first, and a text if they are not known. */
function revisions(world) {
  const {lists, error, loading} = useLists(SECRETS, `${SELECTOR}${exact(world)}`, METADATA);
  const all = lists.flatMap(({items}) => items ?? []).map(({metadata}) => metadata);
  const problem = error ? `Helm keeps its releases in Secrets: ${error.message}` : loading && 'Loading…';
  return {all: all.filter(({labels}) => labels.name).sort((a, b) => b.labels.version - a.labels.version), problem};
}

const TITLES = ['Status', 'Chart', 'Version', 'App version', 'Updated'];

/** Returns the cells under `TITLES`, and the description. */
function cells(world, {namespace, name, labels, resourceVersion}) {
  const path = `${pathIn(SECRETS, namespace, name)}?${exact(world) || `resourceVersion=${resourceVersion}`}`;
  const {data = {}, error} = use(path, 300e3, {read: summary});
  return [
    [mark(STATES[labels.status] ?? 'waits'), labels.status],
    error ? 'unreadable' : data.name,
    data.version,
    data.appVersion,
    data.updated > 0 && `${span(world.time - data.updated)} ago`,
    data.description,
  ];
}

export function helm(world, _, filter) {
  const {all, problem} = revisions(world);
  const releases = [...Map.groupBy(all, ({namespace, labels}) => `${labels.name} ${namespace}`)].sort(([a], [b]) =>
    a < b ? -1 : 1,
  );
  const found = releases.filter(([key]) => key.includes(filter));
  const line = ([, [latest]]) => [
    h('a', {href: address('release', latest.namespace, latest.labels.name)}, latest.labels.name),
    ...cells(world, latest).slice(0, TITLES.length),
    latest.labels.version,
    latest.namespace,
  ];
  return page(
    head('Helm releases', problem || `${plural(releases.length, 'release')}.`),
    filterBox(filter, 'Filter by name or namespace'),
    found.length > 0 && h('div', pagedRows(['Release', ...TITLES, 'Revision', 'Namespace'], found, line, MOST)),
  );
}

export function release(world, [ns = '', name = '']) {
  const {all, problem} = revisions(world);
  const own = all.filter(({namespace, labels}) => namespace === ns && labels.name === name);
  const line = revision => [revision.labels.version, ...cells(world, revision)];
  const text = own.length ? `Helm release in ${ns} with ${plural(own.length, 'revision')}.` : `No such release in ${ns}.`;
  return page(
    head(name, problem || text, [['Graph', address('graph', ns)]]),
    own.length > 0 && [
      pagedRows(['Revision', ...TITLES, 'Description'], own, line, MOST),
      h('p.empty', 'Values are hidden because they can contain passwords. To see them: ',
        h('code', `helm get values ${name} -n ${ns}`)),
    ],
  );
}
