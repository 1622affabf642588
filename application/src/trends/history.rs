//! The metrics history of every namespace, and the size limits that the namespaces share.

use super::backend::{Backend, Slice};
use super::counters::{Counters, Reading};
use super::record::Record;
use super::report::{Query, Trend, Trends, WEEK};
use super::sample::{ClusterSample, NamespaceSample};
use super::series::{minute_of, saturated, start_of, width_at};
use crate::gateway::Source;
use crate::releases::Count;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use steersman_domain::{Str, Time, Uid};

/// Maximum number of records on a server. A record takes 13 KB after a week, and under 30 KB with the maximum number of
/// marks.
pub(super) const MAX_RECORDS: usize = 3000;
/// Maximum number of records in one namespace.
pub(super) const MAX_RECORDS_OF_NAMESPACE: usize = 500;
/// A record that has not been updated for this long can be evicted for a new record in the same namespace.
const MIN_IDLE_TIME: Duration = Duration::from_secs(600);
/// Maximum number of points in a report. A report that covers many workloads uses longer steps to stay within it.
const MAX_POINTS: usize = 100_000;

#[derive(Clone, Copy)]
enum RecordKind {
    Workload,
    Route,
}

/// The records of one namespace.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct NamespaceHistory {
    uid: Uid,
    /// Keyed by `KIND/NAME`.
    workloads: BTreeMap<String, Record>,
    /// Keyed by a [`Reading`]'s route and Service, separated by a space.
    routes: BTreeMap<String, Record>,
    /// The requests to each Service that have not been attributed to its workloads yet.
    #[serde(skip)]
    pending_requests: BTreeMap<String, Count>,
    /// When a new record was last refused because a limit was reached.
    #[serde(skip)]
    last_refused: Option<Time>,
}

impl NamespaceHistory {
    fn len(&self) -> usize {
        self.workloads.len() + self.routes.len()
    }

    fn records(&mut self, kind: RecordKind) -> &mut BTreeMap<String, Record> {
        match kind {
            RecordKind::Workload => &mut self.workloads,
            RecordKind::Route => &mut self.routes,
        }
    }

    /// Removes the least recently updated record if it has been idle for `min_idle`. Returns whether one was removed.
    fn evict(&mut self, now: Time, min_idle: Duration) -> bool {
        let workloads = self.workloads.iter().map(|(name, record)| (record.updated, RecordKind::Workload, name));
        let routes = self.routes.iter().map(|(name, record)| (record.updated, RecordKind::Route, name));
        let stalest = workloads.chain(routes).min_by_key(|(updated, ..)| *updated);
        let Some((_, kind, name)) = stalest.filter(|(updated, ..)| now.since(*updated) >= min_idle) else {
            return false;
        };
        let name = name.clone();
        self.records(kind).remove(&name).is_some()
    }
}

/// The workload and route metrics that a server has recorded over the last week.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct MetricsHistory {
    #[serde(rename = "chapters")]
    namespaces: BTreeMap<Str, NamespaceHistory>,
    counters: Counters,
    /// Each pod's restart count in the previous sample, or `None` until this process takes its first sample.
    #[serde(skip)]
    restarts: Option<BTreeMap<Uid, u32>>,
    /// The minute in which the records were last aged.
    #[serde(skip)]
    aged: u32,
}

impl MetricsHistory {
    /// Returns the number of records.
    pub fn size(&self) -> usize {
        self.namespaces.values().map(NamespaceHistory::len).sum()
    }

    /// Starts a sample. `namespaces` lists the UID of every existing namespace, and the records of all others are
    /// dropped.
    pub fn begin_sample(&mut self, now: Time, namespaces: &BTreeMap<Str, Uid>) {
        self.namespaces.retain(|name, history| namespaces.get(name) == Some(&history.uid));
        for (name, uid) in namespaces {
            self.namespaces
                .entry(name.clone())
                .or_insert_with(|| NamespaceHistory { uid: uid.clone(), ..NamespaceHistory::default() });
        }
        if std::mem::replace(&mut self.aged, minute_of(now)) != minute_of(now) {
            for history in self.namespaces.values_mut() {
                history.workloads.retain(|_, record| record.age(now));
                history.routes.retain(|_, record| record.age(now));
            }
        }
    }

    /// Records the requests since the last readings.
    pub fn add_readings(&mut self, now: Time, readings: &[Reading]) {
        let mut sums: BTreeMap<(&str, &str), Count> = BTreeMap::new();
        for reading in readings {
            let count = self.counters.advance(reading, now);
            if count.requests > 0 {
                sums.entry((reading.route.as_str(), reading.service.as_str())).or_default().add(count);
            }
        }
        self.counters.forget_silent(now);
        for ((route, service), count) in sums {
            let Some(Source { namespace, .. }) = Source::parse(route) else { continue };
            let Some(record) = self.record(&namespace, RecordKind::Route, &format!("{route} {service}"), now) else {
                continue;
            };
            record.add_slice(now, count);
            if let Some((namespace, name)) = service.split_once('/')
                && let Some(history) = self.namespaces.get_mut(namespace)
            {
                history.pending_requests.entry(name.to_owned()).or_default().add(count);
            }
        }
    }

    /// Records a workload sample that covers `seconds`, along with the requests that reached the workloads' Services.
    pub fn add_sample(&mut self, now: Time, sample: &ClusterSample<'_>, seconds: u32) {
        let earlier = self.restarts.take();
        let mut restarted = BTreeMap::new();
        for (namespace, namespace_sample) in &sample.0 {
            let mut requests = self.take_requests(namespace, namespace_sample);
            for (name, workload) in &namespace_sample.workloads {
                let mut restarts: u32 = 0;
                for &(pod, count) in workload.restarts.iter().filter(|(_, count)| *count > 0) {
                    // Restarts from before the first sample are skipped, because we do not know when they happened.
                    let before = earlier.as_ref().map_or(count, |pods| pods.get(pod).copied().unwrap_or(0));
                    restarts = restarts.saturating_add(count.saturating_sub(before));
                    restarted.insert(pod.clone(), count);
                }
                let requests = requests.remove(name.as_str());
                if (workload.pods > 0 || requests.is_some())
                    && let Some(record) = self.record(namespace, RecordKind::Workload, name, now)
                {
                    record.add_usage(now, workload, seconds, restarts);
                    record.add_requests(now, requests.unwrap_or_default());
                }
            }
        }
        self.namespaces.values_mut().for_each(|history| history.pending_requests.clear());
        self.restarts = Some(restarted);
    }

    /// Returns each workload's new requests. A request to a Service counts towards every workload that the Service
    /// selects.
    fn take_requests<'c>(
        &mut self,
        namespace: &str,
        namespace_sample: &'c NamespaceSample<'_>,
    ) -> BTreeMap<&'c str, Count> {
        let pending_requests =
            self.namespaces.get_mut(namespace).map(|history| std::mem::take(&mut history.pending_requests));
        let mut requests: BTreeMap<&str, Count> = BTreeMap::new();
        for (service, count) in pending_requests.unwrap_or_default() {
            let Some(selector) = namespace_sample.selectors.get(service.as_str()) else { continue };
            for (name, workload) in &namespace_sample.workloads {
                if workload.labels.is_some_and(|labels| selector.iter().all(|(key, it)| labels.get(key) == Some(it))) {
                    requests.entry(name.as_str()).or_default().add(count);
                }
            }
        }
        requests
    }

    /// Returns a record, creating it if the limits allow.
    fn record(&mut self, namespace: &str, kind: RecordKind, name: &str, now: Time) -> Option<&mut Record> {
        let exists = self.namespaces.get_mut(namespace)?.records(kind).contains_key(name);
        let has_capacity = exists || self.reserve_record(namespace, now);
        let history = self.namespaces.get_mut(namespace)?;
        if !has_capacity {
            history.last_refused = Some(now);
            return None;
        }
        Some(history.records(kind).entry(name.to_owned()).or_default())
    }

    /// Returns whether a namespace may add a record, evicting another record if a limit has been reached. An idle
    /// record in the same namespace is evicted first. Otherwise the largest namespace loses a record, provided that it
    /// stays at least as large as this one.
    fn reserve_record(&mut self, namespace: &str, now: Time) -> bool {
        let is_full = self.size() >= MAX_RECORDS;
        let Some(own) = self.namespaces.get_mut(namespace) else { return false };
        let size = own.len();
        if (!is_full && size < MAX_RECORDS_OF_NAMESPACE) || own.evict(now, MIN_IDLE_TIME) {
            return true;
        }
        let largest = self.namespaces.values_mut().max_by_key(|history| history.len());
        largest.is_some_and(|largest| largest.len() > size + 1 && largest.evict(now, Duration::ZERO))
    }

    /// Returns a route's request history for each Service that failed requests in the last few minutes. `readings` are
    /// the route's current counters, and `namespace` is the UID of the route's namespace.
    pub fn failing_backends(&self, route: &Source, namespace: &Uid, readings: &[Reading], now: Time) -> Vec<Backend> {
        let prefix = format!("{route} ");
        let history = self.namespaces.get(&route.namespace).filter(|history| history.uid == *namespace);
        let records = history.into_iter().flat_map(|history| history.routes.range(prefix.clone()..));
        let records: BTreeMap<&str, &Record> =
            records.map_while(|(name, record)| Some((name.strip_prefix(prefix.as_str())?, record))).collect();
        let mut newest: BTreeMap<&str, Count> = records.keys().map(|service| (*service, Count::default())).collect();
        for reading in readings {
            newest.entry(reading.service.as_str()).or_default().add(self.counters.peek(reading));
        }
        let mut backends = Vec::new();
        for (service, Count { requests, failures }) in newest {
            let record = records.get(service);
            if failures > 0 || record.is_some_and(|record| record.has_recent_failures()) {
                let mut slices = record.map(|record| record.slices(now)).unwrap_or_default();
                slices.extend((requests > 0).then_some(Slice { end: now, requests, failures }));
                backends.push(Backend { service: service.to_owned(), slices, status: None });
            }
        }
        backends
    }

    /// Returns the workload metrics that match a query. `namespaces` holds the current UIDs, because a namespace may
    /// have been recreated since the last sample.
    pub fn trends(&self, query: &Query, namespaces: &BTreeMap<Str, Uid>, now: Time) -> Trends {
        let mut selected = Vec::from_iter(&self.namespaces);
        selected.retain(|(name, history)| {
            (query.namespace.is_empty() || query.namespace == **name) && namespaces.get(*name) == Some(&history.uid)
        });
        let mut chosen = Vec::new();
        for (namespace, history) in &selected {
            for (workload, record) in &history.workloads {
                let (kind, name) = workload.split_once('/').unwrap_or_default();
                if query.name.is_empty() || query.name == name {
                    chosen.push((*namespace, kind, name, record));
                }
            }
        }
        let minutes = saturated(query.span.min(WEEK).as_secs().div_ceil(60)).max(1);
        let steps = query.steps.min(saturated((MAX_POINTS / chosen.len().max(1)) as u64)).max(1);
        let step = minutes.div_ceil(steps).next_multiple_of(width_at(minutes));
        let last = minute_of(now) - minute_of(now) % step;
        let from = start_of(last.saturating_sub((minutes.div_ceil(step) - 1) * step));
        let mut trends = Trends { from, to: now, step_seconds: step * 60, ..Trends::default() };
        for (namespace, kind, name, record) in chosen {
            let points = record.series.points(from, now, step);
            let marks = record.marks.iter().filter(|mark| (from..=now).contains(&mark.time)).cloned().collect();
            if !points.is_empty() {
                let namespace = namespace.clone();
                trends.workloads.push(Trend { namespace, kind: kind.into(), name: name.into(), points, marks });
            }
        }
        selected.retain(|(_, history)| history.last_refused.is_some_and(|time| now.since(time) < MIN_IDLE_TIME));
        trends.full_namespaces = selected.into_iter().map(|(name, _)| name.clone()).collect();
        trends
    }
}
