// Finds the objects of every kind for the palette.
import {get} from './api.js';
import {collections, discover, METADATA} from './kinds.js';
import {projectOfRelease} from './model.js';
import {address, pageOf, projectPage} from './parts.js';

const SKIPPED = /^(Pod|Node|Service|Event|Event\.events\.k8s\.io|\w+\.metrics\.k8s\.io)$/; // watched anyway, or not named by users
const MOST = 2000; // objects of one kind
const PARALLEL = 3; // requests at a time: a browser has six connections, and the pages need some

/** Returns the command for a Release's project, which the pages may not know yet if it has no workloads. */
function projectCommand({metadata: {namespace, name}}) {
  const project = projectOfRelease(name);
  return [project, `Project in ${namespace}`, projectPage(namespace, project)];
}

/** Passes commands for all kinds and their objects to `add`. Returns a remark on what is left out, if anything. */
export async function search(add, signal) {
  const kinds = await discover(signal);
  add(
    kinds.map(({id, kind, resource, shortNames}) => [kind, ['kind', resource, ...shortNames].join(' · '), address('kind', id)]),
  );
  const open = kinds.filter(({id}) => !SKIPPED.test(id)).flatMap(kind => collections(kind).map(path => ({...kind, path})));
  const partial = new Set();
  const work = async () => {
    while (open.length && !signal.aborted) {
      const {kind, group, path} = open.shift();
      try {
        const {items, metadata} = await get(`${path}?limit=${MOST}`, {accept: METADATA, signal});
        if (metadata?.continue) partial.add(kind);
        if (kind === 'Release' && group === 'steersman.io') add((items ?? []).map(projectCommand));
        add(
          (items ?? []).map(({metadata: {namespace, name}}) => [
            name,
            namespace ? `${kind} in ${namespace}` : kind,
            pageOf({kind, group, namespace, name}),
          ]),
        );
      } catch ({code}) {
        if (code !== 403) partial.add(kind);
      }
    }
  };
  await Promise.all(Array.from({length: PARALLEL}, work));
  return partial.size ? `Not fully searched: ${[...partial].join(', ')}.` : '';
}
