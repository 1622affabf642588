// The objects of a release, which the cluster stores in Secrets, and the differences between two releases.
import {use} from './api.js';
import {bytesOf} from './dom.js';
import {pathIn} from './kinds.js';

const SECRETS = {root: '/api/v1', resource: 'secrets', namespaced: true};
const MOST_PARTS = 12; // Secrets of one record, as in application/src/releases/record.rs
const RETRY_INTERVAL = 5000; // ms
const FORBIDDEN_RETRY_INTERVAL = 60e3; // ms; each attempt is a line in the audit log
const LAST_APPLIED = 'kubectl.kubernetes.io/last-applied-configuration';
// Annotations that repeat the object, or describe the release rather than the object.
const OMITTED = [
  LAST_APPLIED,
  'kubernetes.io/change-cause',
  'steersman.io/compose-files',
  'steersman.io/compose-lines',
  'steersman.io/variables-in-secrets',
];
const SHOWN_ANNOTATIONS = ['steersman.io/image-id', 'steersman.io/image-source'];
// Compose interpolates variables into commands, and a ConfigMap can supply environment variables.
const CONFIDENTIAL_FIELDS = ['command', 'args', 'data', 'stringData', 'binaryData', 'volumeAttributes', 'options'];
const CONFIDENTIAL_LISTS = ['env', 'httpHeaders'];

const records = new WeakMap(); // by the last of their parts

/** Returns a Map from KIND/NAME to manifest, or undefined if the JSON continues in another part. */
function join(parts) {
  const last = parts.at(-1);
  if (!records.has(last)) {
    const decoder = new TextDecoder();
    try {
      const {objects = []} = JSON.parse(parts.map(part => decoder.decode(part, {stream: true})).join(''));
      records.set(last, new Map(objects.map(({kind, name, manifest}) => [`${kind}/${name}`, manifest])));
    } catch {
      // The parser's message can quote the record, so it is not kept.
      records.set(last, undefined);
    }
  }
  return records.get(last);
}

/** Returns a release's objects for a screen, as `use` does: {data, error}. */
export function useRecord({metadata: {namespace, name, uid}}) {
  const parts = [];
  const options = {read: ({data}) => bytesOf(data?.record ?? '')};
  while (parts.length < MOST_PARTS) {
    // The Secrets are immutable. The UID is part of the cache key, because a later release can reuse the name.
    const path = `${pathIn(SECRETS, namespace, `${name}.manifests.${parts.length}`)}?release=${uid}`;
    const {data, error} = use(path, Infinity, options);
    if (error) use(path, error.code === 403 ? FORBIDDEN_RETRY_INTERVAL : RETRY_INTERVAL, options);
    if (error || !data) return {error};
    parts.push(data);
    const record = join(parts);
    if (record) return {data: record};
  }
  return {error: Error('the record is malformed')};
}

/** Returns an object as its author wrote it, without the values that the server or an autoscaler chose. */
function asWritten(manifest) {
  try {
    return JSON.parse(manifest.metadata.annotations[LAST_APPLIED]) ?? manifest;
  } catch {
    return manifest;
  }
}

/** Returns whether a value may contain a password. `path` holds field names, and {item} for an item of a list. */
function isConfidential(path, value) {
  const fields = path.filter(step => typeof step === 'string');
  const [parent, field] = fields.slice(-2);
  if (fields.includes('annotations')) return !SHOWN_ANNOTATIONS.includes(field);
  if (fields.some(name => CONFIDENTIAL_LISTS.includes(name))) return !fields.includes('valueFrom');
  if (parent === 'httpGet' && field === 'path') return String(value).includes('?');
  return fields.some(name => CONFIDENTIAL_FIELDS.includes(name));
}

const isObject = value => typeof value === 'object' && value !== null;
const isBranch = value => isObject(value) && (!Array.isArray(value) || value.some(isObject));

/** Returns the children of a map or list by key. List items are matched by name if their names are unique. */
function childrenOf(value) {
  if (!Array.isArray(value)) return new Map(Object.entries(value ?? {}));
  const byName = new Map(value.map(item => [item?.name, item]));
  return byName.size === value.length && !byName.has(undefined) ? byName : new Map(value.entries());
}

const format = path =>
  path
    .map(step => (isObject(step) ? `[${step.item}]` : /^[\w-]+$/.test(step) ? `.${step}` : `[${step}]`))
    .join('')
    .replace(/^\./, '');
const changeOf = (before, after) => (before === undefined ? 'added' : after === undefined ? 'removed' : 'changed');

/** Returns the fields that differ: {path, change, before, after}. A confidential field has neither value. */
function differences(before, after, path, hidesAll) {
  if (JSON.stringify(before) === JSON.stringify(after)) return [];
  if (path.at(-2) === 'annotations' && OMITTED.includes(path.at(-1))) return [];
  const values = [before, after].filter(value => value !== undefined);
  if (values.some(isBranch)) {
    const [old, fresh] = [before, after].map(value => childrenOf(isObject(value) ? value : {}));
    const isList = values.some(Array.isArray);
    const keys = [...new Set([...old.keys(), ...fresh.keys()])];
    // An empty map can be a setting, as in `emptyDir: {}`.
    if (keys.length || path.at(-2) === 'metadata') {
      return keys.flatMap(key => differences(old.get(key), fresh.get(key), [...path, isList ? {item: key} : key], hidesAll));
    }
  }
  // The path of an item's other fields already includes its name.
  if (path.at(-1) === 'name' && path.at(-2)?.item === values[0] && values.length === 1) return [];
  const difference = {path: format(path), change: changeOf(before, after)};
  if (hidesAll || values.some(value => isConfidential(path, value))) return [difference];
  const text = value => (typeof value === 'string' ? value : JSON.stringify(value));
  return [{...difference, before: text(before), after: text(after)}];
}

/** Returns whether an object is a Job, or the Service of a Compose service that runs as a Job. */
function isForJob(id, record) {
  const service = record.get(id)?.metadata?.labels?.['app.kubernetes.io/name'];
  return id.startsWith('Job/') || (id.startsWith('Service/') && record.has(`Job/${service}`));
}

let compared = {}; // the latest comparison, since the page is redrawn every second

/**
 * Returns the objects that differ between two records: {id, change, fields}. The result contains no confidential values.
 * A rollback neither runs nor deletes Jobs, so `ignoresJobs` leaves them out.
 */
export function compare(from, to, ignoresJobs) {
  if (compared.from === from && compared.to === to && compared.ignoresJobs === ignoresJobs) return compared.objects;
  const ids = [...new Set([...from.keys(), ...to.keys()])].sort();
  const objects = ids
    .filter(id => !ignoresJobs || !(isForJob(id, from) || isForJob(id, to)))
    .map(id => {
      const [before, after] = [from.get(id), to.get(id)];
      const change = changeOf(before, after);
      const fields = change === 'changed' ? differences(asWritten(before), asWritten(after), [], id.startsWith('Secret/')) : [];
      return {id, change, fields};
    })
    .filter(({change, fields}) => change !== 'changed' || fields.length);
  compared = {from, to, ignoresJobs, objects};
  return objects;
}
