// Events, which the server lists and masks.
import {use} from './api.js';

const time = text => Date.parse(text) || 0;

/** Converts an Event to an item of a feed. */
export function readEvent(event) {
  const {metadata, involvedObject, message, reason, type, lastTimestamp, eventTime, series, source, reportingComponent} = event;
  return {
    time: Math.max(time(series?.lastObservedTime ?? eventTime), time(lastTimestamp)) || time(metadata.creationTimestamp),
    object: involvedObject ?? {},
    reason,
    // The kubelet's message repeats the pod's name and UID.
    message: (message ?? '').replace(/ pod=\S+_\S+\([\w-]+\)$/, ''),
    type: type === 'Warning' ? type : '',
    by: reportingComponent || source?.component || '',
    count: series?.count ?? event.count ?? 1,
    labels: metadata.labels ?? {},
  };
}

const readList = ({items, omitted}) => ({items: items.map(readEvent).sort((a, b) => a.time - b.time), omitted});

/** Returns the warnings, healing and scaling in a snapshot, or `all` Events, oldest first: {items, omitted, error}. */
export function useEvents({revision = '', pods}, all = false) {
  const age = revision ? Infinity : Math.max(2000, pods.length * (all ? 6 : 2));
  const {data, error} = use(`/events?all=${all}&at=${revision}`, age, {read: readList});
  return {items: [], ...data, error};
}
