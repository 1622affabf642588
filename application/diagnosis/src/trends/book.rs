//! The records of all namespaces, and the room that they share.

use super::census::{Census, Inhabitants};
use super::counters::{Counters, Reading};
use super::record::Record;
use super::report::{Query, Trend, Trends, WEEK};
use super::series::{minute_of, saturated, start_of, width_at};
use crate::traffic::{Backend, Slice};
use crate::view::has_labels;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use steersman_application::gateway::Source;
use steersman_application::releases::Count;
use steersman_domain::{Str, Time, Uid};

/// The records of a server. One takes 13 KB after a week, and less than 30 KB with the most marks.
pub(super) const MAX_RECORDS: usize = 3000;
/// The same for one namespace.
pub(super) const MAX_RECORDS_OF_NAMESPACE: usize = 500;
/// A record without figures for this time gives way to a new one of its own namespace.
const IDLE: Duration = Duration::from_secs(600);
/// The points of one report. A report of many workloads gets longer steps.
const MAX_POINTS: usize = 100_000;

#[derive(Clone, Copy)]
enum Topic {
    Workload,
    Route,
}

/// The records of one namespace.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Chapter {
    uid: Uid,
    /// By `KIND/NAME`.
    workloads: BTreeMap<String, Record>,
    /// By the route and the Service of a [`Reading`], with a space between them.
    routes: BTreeMap<String, Record>,
    /// The requests to each Service that are not yet added to its workloads.
    #[serde(skip)]
    arrived: BTreeMap<String, Count>,
    /// The last time at which a record has found no room.
    #[serde(skip)]
    refused: Option<Time>,
}

impl Chapter {
    fn len(&self) -> usize {
        self.workloads.len() + self.routes.len()
    }

    fn records(&mut self, topic: Topic) -> &mut BTreeMap<String, Record> {
        match topic {
            Topic::Workload => &mut self.workloads,
            Topic::Route => &mut self.routes,
        }
    }

    /// Removes the record with the oldest figures, if those are old enough. Returns whether it has.
    fn evict(&mut self, now: Time, min_idle: Duration) -> bool {
        let workloads = self.workloads.iter().map(|(name, record)| (record.updated, Topic::Workload, name));
        let routes = self.routes.iter().map(|(name, record)| (record.updated, Topic::Route, name));
        let stalest = workloads.chain(routes).min_by_key(|(updated, ..)| *updated);
        let Some((_, topic, name)) = stalest.filter(|(updated, ..)| now.since(*updated) >= min_idle) else {
            return false;
        };
        let name = name.clone();
        self.records(topic).remove(&name).is_some()
    }
}

/// All that a server has recorded.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Book {
    chapters: BTreeMap<Str, Chapter>,
    counters: Counters,
    /// The restarts of each pod at the last census of this process.
    #[serde(skip)]
    restarts: Option<BTreeMap<Uid, u32>>,
    /// The minute in which the records were last aged.
    #[serde(skip)]
    aged: u32,
}

impl Book {
    /// Returns the number of records.
    pub fn size(&self) -> usize {
        self.chapters.values().map(Chapter::len).sum()
    }

    /// Begins a sample, with the UIDs of all namespaces. The records of other namespaces are dropped.
    pub fn turn(&mut self, now: Time, namespaces: &BTreeMap<Str, Uid>) {
        self.chapters.retain(|name, chapter| namespaces.get(name) == Some(&chapter.uid));
        for (name, uid) in namespaces {
            self.chapters.entry(name.clone()).or_insert_with(|| Chapter { uid: uid.clone(), ..Chapter::default() });
        }
        if std::mem::replace(&mut self.aged, minute_of(now)) != minute_of(now) {
            for chapter in self.chapters.values_mut() {
                chapter.workloads.retain(|_, record| record.age(now));
                chapter.routes.retain(|_, record| record.age(now));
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
            let Some(record) = self.record(&namespace, Topic::Route, &format!("{route} {service}"), now) else {
                continue;
            };
            record.add_slice(now, count);
            if let Some((namespace, name)) = service.split_once('/')
                && let Some(chapter) = self.chapters.get_mut(namespace)
            {
                chapter.arrived.entry(name.to_owned()).or_default().add(count);
            }
        }
    }

    /// Records the workloads as they have been for some seconds, with the requests that have reached their Services.
    pub fn add_census(&mut self, now: Time, census: &Census<'_>, seconds: u32) {
        let earlier = self.restarts.take();
        let mut restarted = BTreeMap::new();
        for (namespace, inhabitants) in &census.0 {
            let mut requests = self.take_requests(namespace, inhabitants);
            for (name, present) in &inhabitants.workloads {
                let mut restarts: u32 = 0;
                for &(pod, count) in present.restarts.iter().filter(|(_, count)| *count > 0) {
                    // The restarts before the first census have no known time.
                    let before = earlier.as_ref().map_or(count, |pods| pods.get(pod).copied().unwrap_or(0));
                    restarts = restarts.saturating_add(count.saturating_sub(before));
                    restarted.insert(pod.clone(), count);
                }
                let requests = requests.remove(name.as_str());
                if (present.pods > 0 || requests.is_some())
                    && let Some(record) = self.record(namespace, Topic::Workload, name, now)
                {
                    record.add_usage(now, present, seconds, restarts);
                    record.add_requests(now, requests.unwrap_or_default());
                }
            }
        }
        self.chapters.values_mut().for_each(|chapter| chapter.arrived.clear());
        self.restarts = Some(restarted);
    }

    /// Returns the new requests of each workload. Those of a Service count for every workload that it selects.
    fn take_requests<'c>(&mut self, namespace: &str, inhabitants: &'c Inhabitants<'_>) -> BTreeMap<&'c str, Count> {
        let arrived = self.chapters.get_mut(namespace).map(|chapter| std::mem::take(&mut chapter.arrived));
        let mut requests: BTreeMap<&str, Count> = BTreeMap::new();
        for (service, count) in arrived.unwrap_or_default() {
            let Some(selector) = inhabitants.selectors.get(service.as_str()) else { continue };
            for (name, present) in &inhabitants.workloads {
                if present.labels.is_some_and(|labels| has_labels(labels, selector)) {
                    requests.entry(name.as_str()).or_default().add(count);
                }
            }
        }
        requests
    }

    /// Returns a record, which is created if there is room for it.
    fn record(&mut self, namespace: &str, topic: Topic, name: &str, now: Time) -> Option<&mut Record> {
        let exists = self.chapters.get_mut(namespace)?.records(topic).contains_key(name);
        let has_room = exists || self.make_room(namespace, now);
        let chapter = self.chapters.get_mut(namespace)?;
        if !has_room {
            chapter.refused = Some(now);
            return None;
        }
        Some(chapter.records(topic).entry(name.to_owned()).or_default())
    }

    /// Returns whether a namespace gets one more record. In a full book, it takes the place of an idle record of its
    /// own, or else of a record of the largest namespace, as long as that one stays at least as large.
    fn make_room(&mut self, namespace: &str, now: Time) -> bool {
        let is_full = self.size() >= MAX_RECORDS;
        let Some(own) = self.chapters.get_mut(namespace) else { return false };
        let size = own.len();
        if (!is_full && size < MAX_RECORDS_OF_NAMESPACE) || own.evict(now, IDLE) {
            return true;
        }
        let largest = self.chapters.values_mut().max_by_key(|chapter| chapter.len());
        largest.is_some_and(|largest| largest.len() > size + 1 && largest.evict(now, Duration::ZERO))
    }

    /// Returns the requests that a route has sent to those Services with which some have failed in the last minutes.
    /// `readings` are the present counters of the route, and `namespace` is the UID of its namespace.
    pub fn failing_backends(&self, route: &Source, namespace: &Uid, readings: &[Reading], now: Time) -> Vec<Backend> {
        let prefix = format!("{route} ");
        let chapter = self.chapters.get(&route.namespace).filter(|chapter| chapter.uid == *namespace);
        let records = chapter.into_iter().flat_map(|chapter| chapter.routes.range(prefix.clone()..));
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

    /// Returns the past of workloads. `namespaces` has the present UIDs, since the last sample may be older.
    pub fn trends(&self, query: &Query, namespaces: &BTreeMap<Str, Uid>, now: Time) -> Trends {
        let mut chapters = Vec::from_iter(&self.chapters);
        chapters.retain(|(name, chapter)| {
            (query.namespace.is_empty() || query.namespace == **name) && namespaces.get(*name) == Some(&chapter.uid)
        });
        let mut chosen = Vec::new();
        for (namespace, chapter) in &chapters {
            for (workload, record) in &chapter.workloads {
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
        chapters.retain(|(_, chapter)| chapter.refused.is_some_and(|time| now.since(time) < IDLE));
        trends.full_namespaces = chapters.into_iter().map(|(name, _)| name.clone()).collect();
        trends
    }
}
