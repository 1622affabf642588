// Links to the applications of a cluster: the URLs of its Ingresses and routes.
import {use} from './api.js';
import {h} from './dom.js';
import {useList, useLists} from './kinds.js';
import {objectPage, rows, section} from './parts.js';

const KINDS = [
  {kind: 'Ingress', group: 'networking.k8s.io', resource: 'ingresses'},
  {kind: 'HTTPRoute', group: 'gateway.networking.k8s.io', resource: 'httproutes'},
].map(kind => ({...kind, root: `/apis/${kind.group}/v1`, namespaced: true}));
export const MOST_ROUTES = 40; // objects; each needs a request
const MAINTENANCE = 'steersman.io/maintenance';

/** Returns the shortest path that an object serves for a host, without those that are patterns. */
function pathOf({rules = []}, host) {
  const ofRule = ({http, matches}) =>
    http?.paths?.map(({path}) => path) ?? (matches ?? [{}]).map(({path}) => path?.value);
  const paths = rules.filter(rule => !rule.host || rule.host === host).flatMap(ofRule);
  const [shortest] = paths
    .map(path => path || '/')
    .filter(path => /^\/[\w\-./~%]*$/.test(path))
    .sort((a, b) => a.length - b.length);
  return shortest === '/' ? '' : (shortest ?? '');
}

/** Returns the origins of an object. The gateway knows their ports; an Ingress of another controller has the usual ones. */
function origins(kind, {metadata, spec = {}}) {
  // The version is part of the key of the cache.
  const query = `object=${kind}/${metadata.namespace}/${metadata.name}&version=${metadata.resourceVersion}`;
  const {data, error} = use(`/apis/steersman.io/v1/trace?${query}`, 30e3);
  if (!data && !error) return [];
  const hosts = [...(spec.hostnames ?? []), ...(spec.rules ?? []).map(({host}) => host)].filter(Boolean);
  if (data?.urls.length) {
    // For a rule without a host name, the gateway writes `localhost`, which holds only on its own machine.
    const [address] = hosts.includes('localhost') ? [] : data.addresses;
    const host = address?.includes(':') ? `[${address}]` : address;
    return data.urls.map(url => (host ? url.replace(/\/\/localhost(?=:|$)/, `//${host}`) : url));
  }
  const isSecure = host => spec.tls?.some(({hosts}) => hosts?.includes(host));
  return kind === 'Ingress' ? [...new Set(hosts)].map(host => `${isSecure(host) ? 'https' : 'http'}://${host}`) : [];
}

function link(origin, spec) {
  const [, host] = /^https?:\/\/([\w.-]+|\[[\da-f:]+\])(:\d+)?$/.exec(origin) ?? [];
  const url = origin + pathOf(spec ?? {}, host);
  // A wildcard is no address. On the dashboard's own host, the application would receive the cookie of the session.
  const isLink = host && host !== location.hostname;
  return isLink ? h('a.outward', {href: url, target: '_blank', rel: 'noopener noreferrer'}, url) : url;
}

/** Returns a line for each URL of an Ingress or route. */
export function urls({kind, object}) {
  const isInMaintenance = kind.kind === 'Ingress' && Object.hasOwn(object.metadata.annotations ?? {}, MAINTENANCE);
  const links = origins(kind.kind, object).map(origin => link(origin, object.spec));
  return (links.length ? links : ['–']).map(url => h('div', url, isInMaintenance && [' ', h('span.badge', 'maintenance')]));
}

export const routeLink = ({kind, object: {metadata}}) =>
  h('a', {href: objectPage({...kind, namespace: metadata.namespace, name: metadata.name})}, metadata.name);

/** Returns the names of the Services in its own namespace to which an Ingress or route sends requests. */
export function backends({metadata, spec = {}}) {
  const rules = spec.rules ?? [];
  const ofIngress = [spec.defaultBackend, ...rules.flatMap(({http}) => http?.paths ?? []).map(({backend}) => backend)];
  const ofRoute = rules
    .flatMap(({backendRefs}) => backendRefs ?? [])
    .filter(({kind = 'Service', namespace = metadata.namespace}) => kind === 'Service' && namespace === metadata.namespace);
  return [...ofIngress.map(backend => backend?.service), ...ofRoute].flatMap(service => service?.name ?? []);
}

/** Returns the Ingresses and routes in a namespace as {kind, object}, with the state of the Ingress list. */
export function useRoutes(ns) {
  const lists = KINDS.map(kind => ({kind, ...useList(kind, ns)}));
  const [{error, loading}] = lists;
  return {items: lists.flatMap(({kind, items}) => items.map(object => ({kind, object}))), error, loading};
}

/** Returns the section of the overview. A kind that is missing, or that the user may not list, adds nothing. */
export function applications(world) {
  if (world.revision) return false;
  const all = KINDS.flatMap(kind =>
    useLists(kind, `limit=${MOST_ROUTES + 1}`).lists.flatMap(({items}) => (items ?? []).map(object => ({kind, object}))),
  );
  const line = route => [urls(route), routeLink(route), route.object.metadata.namespace];
  return (
    all.length > 0 &&
    section(
      'Applications',
      rows(['URL', 'Ingress or route', 'Namespace'], all.slice(0, MOST_ROUTES).map(line)),
      all.length > MOST_ROUTES && h('p.empty', 'See Resources for the full list of Ingresses and routes.'),
    )
  );
}
