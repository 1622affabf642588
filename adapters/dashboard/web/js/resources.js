// The screens for every kind: all kinds, the objects of one kind, and one object as YAML.
import {use} from './api.js';
import {h, plural} from './dom.js';
import './editor.js';
import {historyOf, timeline} from './history.js';
import {findKind, pathIn, TABLE, useKinds, useLists} from './kinds.js';
import {address, columns, exact, filterBox, head, objectPage, page, pagedRows, pageOf, section} from './parts.js';

const FETCHED = 5000; // objects per list
const IN_GRAPH = /^(Ingress|\w+Route|Service|Deployment|\w+Set|(Cron)?Job|Pod|PersistentVolumeClaim|ConfigMap|Secret)$/;

/** Calls `view` with a kind once discovery has it. */
function withKind(id, view) {
  const {data, error} = useKinds();
  const kind = data && findKind(data, id);
  if (kind) return view(kind);
  const text = data ? 'The server does not list this kind.' : (error?.message ?? 'Loading…');
  return page(head(id, text, [['All kinds', '#/resources']]));
}

export function resources(_, __, filter) {
  const {data, error} = useKinds();
  const matches = ({id, resource, shortNames}) => `${id} ${resource} ${shortNames.join(' ')}`.toLowerCase().includes(filter);
  const groups = Map.groupBy((data ?? []).filter(matches), ({group}) => group);
  const link = ({id, kind}) => h('li', h('a', {href: address('kind', id)}, kind));
  return page(
    head('Resources', data ? `${plural(data.length, 'kind')}, including custom resources.` : (error?.message ?? 'Loading…')),
    filterBox(filter, 'Filter kinds'),
    h(
      'div.kinds',
      [...groups].map(([group, kinds]) => section(group || 'core', h('ul', kinds.map(link)))),
    ),
  );
}

/** Lists the objects of a kind with the columns of `kubectl get`. */
export const kind = (world, [id = ''], filter) =>
  withKind(id, kind => {
    const {lists, error, loading} = useLists(kind, `limit=${FETCHED}${exact(world)}`, `${TABLE},application/json`);
    // An aggregated server may have no tables.
    const all = lists.flatMap(list => list.rows ?? list.items?.map(object => ({object, cells: []})) ?? []);
    const extra = (lists[0]?.columnDefinitions ?? [])
      .map((column, index) => ({...column, index}))
      .filter(({name, priority}) => (!priority || name === 'Standby') && name !== 'Name');
    const lines = all.map(({cells, object: {metadata}}) => [
      metadata.name,
      metadata.namespace,
      ...extra.map(({index}) => String(cells[index] ?? '')),
    ]);
    const found = lines.filter(line => line.join(' ').toLowerCase().includes(filter));
    const line = ([name, namespace, ...cells]) => [
      h('a', {href: pageOf({...kind, namespace, name})}, name),
      ...(kind.namespaced ? [namespace] : []),
      ...cells,
    ];
    const isCut = lists.some(({metadata}) => metadata?.continue);
    const total = `${isCut ? 'The first ' : ''}${plural(all.length, 'object')} of ${kind.root.replace(/^\/apis?\//, '')}.`;
    const titles = ['Name', ...(kind.namespaced ? ['Namespace'] : []), ...extra.map(({name}) => name)];
    return page(
      head(kind.kind, error?.message ?? (loading ? 'Loading…' : total), [['All kinds', '#/resources']]),
      filterBox(filter, 'Filter objects'),
      found.length > 0 && h('div', pagedRows(titles, found, line, 200)),
    );
  });

const ownerLink = (owner, namespace) => h('li', `${owner.kind} `, h('a', {href: pageOf({...owner, namespace})}, owner.name));

export const object = (world, [id = '', namespace = '', name = '']) =>
  withKind(id, kind => {
    const ns = kind.namespaced ? namespace : undefined;
    const path = pathIn(kind, ns, name);
    const query = `fieldSelector=${encodeURIComponent(`metadata.name=${name.replace(/[\\,=]/g, '\\$&')}`)}${exact(world)}`;
    const metadata = use(`${pathIn(kind, ns)}?${query}`, 5000, {accept: TABLE}).data?.rows?.[0]?.object.metadata;
    const reference = {...kind, namespace: ns, name};
    const details = pageOf(reference);
    // A workload with an owner has no page of its own.
    const hasDetails = details !== objectPage(reference) && !world.owners.get(metadata?.uid)?.owner;
    const text = [h('a', {href: address('kind', kind.id)}, kind.kind), ns && ` in ${ns}`, '.'];
    const owners = metadata?.ownerReferences ?? [];
    return page(
      head(
        name,
        [text, metadata?.deletionTimestamp && ' It is being deleted.'],
        [
          hasDetails && ['Details', details],
          ns && IN_GRAPH.test(kind.kind) && ['Graph', address('graph', ns, kind.kind, name)],
          kind.verbs.includes('delete') && ['Delete', ['deleteObject', kind.id, path, name]],
        ],
      ),
      columns(
        h('steer-yaml', {path, secret: kind.id === 'Secret' && '', fixed: !kind.verbs.includes('update') && ''}),
        !metadata ? historyOf(world, path) : [
          owners.length > 0 &&
            section(
              'Owners',
              h(
                'ul.ruled',
                owners.map(owner => ownerLink(owner, ns)),
              ),
            ),
          timeline(world, kind.kind, {ns, name, uid: metadata.uid}, path),
        ],
      ),
    );
  });
