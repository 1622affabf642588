// The kinds that discovery lists, and the API paths of their objects.
import {get, use} from './api.js';
import {user} from './sign-in.js';

const ROOTS = ['/api', '/apis'];
const DISCOVERY = 'application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList';
export const TABLE = 'application/json;g=meta.k8s.io;v=v1;as=Table';
export const METADATA = 'application/json;g=meta.k8s.io;v=v1;as=PartialObjectMetadataList,application/json';

/** Returns the group of a reference: '' for the core group, undefined if the reference does not say. */
export const groupOf = ({group, apiVersion}) => group ?? apiVersion?.replace(/\/?[^/]*$/, '');

/** Returns `Kind`, or `Kind.group`. */
export const idOf = reference => [reference.kind, groupOf(reference)].filter(Boolean).join('.');

/** Returns the kinds of a discovery document that can be listed, each in its preferred version. */
function listable({items}) {
  const found = new Map();
  for (const {metadata, versions} of items) {
    const group = metadata?.name ?? '';
    for (const {version, resources} of versions ?? []) {
      for (const {resource, responseKind, scope, verbs, shortNames} of resources ?? []) {
        const kind = responseKind?.kind;
        const id = idOf({kind, group});
        if (!verbs?.includes('list') || found.has(id)) continue;
        const root = group ? `/apis/${group}/${version}` : `/api/${version}`;
        found.set(id, {id, kind, group, root, resource, verbs, shortNames: shortNames ?? [], namespaced: scope === 'Namespaced'});
      }
    }
  }
  return [...found.values()];
}

/** Fetches all kinds. */
export const discover = async signal =>
  (await Promise.all(ROOTS.map(root => get(root, {accept: DISCOVERY, signal})))).flatMap(listable);

/** Returns all kinds for a screen, as `use` does: {data, error}. */
export function useKinds() {
  const parts = ROOTS.map(root => use(root, 10e3, {accept: DISCOVERY, read: listable}));
  return parts.every(({data}) => data) ? {data: parts.flatMap(({data}) => data)} : {error: parts.find(({error}) => error)?.error};
}

/** Finds a kind by its ID. Without a group, the core group comes first. */
export const findKind = (kinds, id) => kinds.find(kind => kind.id === id) ?? kinds.find(({kind}) => kind === id);

/** Returns the API path of an object; without a name, that of its collection. */
export const pathIn = ({root, resource, namespaced}, ns, name) =>
  [root, namespaced && ns && `namespaces/${encodeURIComponent(ns)}`, resource, name && encodeURIComponent(name)]
    .filter(Boolean)
    .join('/');

/** Returns the collections that hold all objects of a kind that the user can see. */
export const collections = kind => ((kind.namespaced && user?.namespaces) || ['']).map(ns => pathIn(kind, ns));

/** Returns the objects of a kind in one namespace for a screen: {items, error, loading}. A kind that is not defined has none. */
export function useList(kind, ns, query = '', age = 5000) {
  const {data, error} = use(`${pathIn(kind, ns)}?${query}`, age);
  // An error without a code means that the server is unreachable. The last response then stays on the screen.
  if (error && (error.code || !data)) return {items: [], error: error.code === 404 ? undefined : error};
  return {items: data?.items ?? [], loading: !data};
}

/** Returns whether the dashboard watches the workloads and pods in a namespace. */
export const isWatched = ns => !user?.namespaces || user.namespaces.some(name => !name || name === ns);

/** Returns the lists of a kind for a screen: {lists, error, loading}. One readable namespace is enough. */
export function useLists(kind, query, accept, age = 5000) {
  const parts = collections(kind).map(path => use(`${path}?${query}`, age, {accept}));
  const lists = parts.filter(({data, error}) => data && !error).map(({data}) => data);
  const error = parts.find(({error}) => error && (error.code !== 403 || !lists.length))?.error;
  return {lists, error, loading: parts.some(({data, error}) => !data && !error)};
}
