//! The record of a request, for the metrics, the autoscalers and the access log.

use crate::outcomes::{Finished, RequestLine, ServiceTraffic};
use crate::rate_limits::InFlight;
use crate::recent::{CounterHistory, Counts};
use http::Request;
use parking_lot::Mutex;
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::SyncSender;
use std::time::{Instant, SystemTime};
use steersman_application::gateway::{ServiceRef, Source};
use steersman_application::traffic::ABANDONED;
use steersman_domain::meter::Histogram;
use steersman_domain::{Str, Time};

/// The Services that a route counts apart. Its counters outlast its edits, each of which can name other Services.
const MAX_SERVICES: usize = 64;

/// The Service that has got a request. Both names are empty if the request has reached none.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ServiceName {
    pub(crate) namespace: Str,
    pub(crate) name: Str,
}

/// The traffic of a route.
#[derive(Debug)]
pub(crate) struct Counters {
    pub(crate) in_flight: AtomicU64,
    pub(crate) by_class: [AtomicU64; 5],
    pub(crate) by_service: Mutex<BTreeMap<ServiceName, ServiceTraffic>>,
    pub(crate) duration: Histogram,
    /// The requests since the last report, and the sum of the samples of those in flight.
    pub(crate) unreported: [AtomicU64; 2],
    pub(crate) history: Mutex<CounterHistory>,
}

impl Counters {
    pub(crate) fn totals(&self) -> Counts {
        self.by_class.each_ref().map(|count| count.load(Relaxed))
    }

    fn count_for(&self, service: ServiceName, request: &Finished<'_>) {
        let mut by_service = self.by_service.lock();
        let has_room = by_service.len() < MAX_SERVICES || by_service.contains_key(&service);
        by_service.entry(if has_room { service } else { ServiceName::default() }).or_default().record(request);
    }
}

impl Default for Counters {
    fn default() -> Self {
        let duration =
            Histogram::of_durations(&[1_000, 5_000, 25_000, 100_000, 250_000, 1_000_000, 2_500_000, 10_000_000]);
        Counters {
            in_flight: AtomicU64::new(0),
            by_class: Default::default(),
            by_service: Mutex::default(),
            duration,
            unreported: Default::default(),
            history: Mutex::default(),
        }
    }
}

/// The destinations of records besides their routes.
#[derive(Debug)]
pub(crate) struct Recorder {
    /// The counters of requests without a rule.
    pub(crate) unrouted: Arc<Counters>,
    pub(crate) log: Option<SyncSender<Vec<u8>>>,
}

impl Recorder {
    /// Records a connection that was refused before a request could be read from it.
    pub(crate) fn refused(&self, client: IpAddr, status: u16, error: &dyn std::fmt::Display) {
        tracing::debug!(%client, %error, "the gateway refused a connection");
        self.unrouted.by_class[class_of(status)].fetch_add(1, Relaxed);
        if let Some(log) = &self.log {
            let line =
                json!({"time": now(), "client": client.to_string(), "status": status, "error": error.to_string()});
            let _full = log.try_send(format!("{line}\n").into_bytes());
        }
    }
}

fn class_of(status: u16) -> usize {
    usize::from(status / 100).clamp(1, 5) - 1
}

fn now() -> Time {
    let seconds = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_secs());
    Time::from_secs(seconds.try_into().unwrap_or(0))
}

/// A request, which ends when this is dropped.
pub(crate) struct Record {
    recorder: Arc<Recorder>,
    /// Holding it keeps the connection from counting as idle.
    _connection: Arc<dyn Send + Sync>,
    start: Instant,
    counters: Option<Arc<Counters>>,
    service: ServiceName,
    request: RequestLine,
    /// The line for the access log, if there is one.
    line: Option<Json>,
    pub(crate) status: u16,
    pub(crate) is_loop: bool,
    pub(crate) bytes: u64,
    pub(crate) failure: Option<String>,
    /// Its place in the limit of its route.
    pub(crate) in_flight: Option<InFlight>,
}

impl Record {
    pub(crate) fn begin<B>(recorder: &Arc<Recorder>, connection: Arc<dyn Send + Sync>, request: &Request<B>) -> Self {
        let line = recorder.log.is_some().then(|| {
            let header = |name| request.headers().get(name).map(|value| String::from_utf8_lossy(value.as_bytes()));
            let host = request.uri().authority().map(|it| it.as_str().into()).or_else(|| header("host"));
            // The query is left out, since it may have secrets.
            json!({"time": now(), "host": host,
                "method": request.method().as_str(), "path": request.uri().path(), "userAgent": header("user-agent"),
                "protocol": format!("{:?}", request.version())})
        });
        Record {
            recorder: recorder.clone(),
            _connection: connection,
            start: Instant::now(),
            counters: None,
            service: ServiceName::default(),
            request: RequestLine::of(request),
            line,
            status: ABANDONED,
            is_loop: false,
            bytes: 0,
            failure: None,
            in_flight: None,
        }
    }

    /// Counts the request for a route, in place of the previous one.
    pub(crate) fn set_route(&mut self, source: &Source, counters: &Arc<Counters>) {
        counters.in_flight.fetch_add(1, Relaxed);
        counters.unreported[0].fetch_add(1, Relaxed);
        if let Some(previous) = self.counters.replace(counters.clone()) {
            previous.in_flight.fetch_sub(1, Relaxed);
        }
        self.service = ServiceName::default();
        self.note("route", source);
    }

    pub(crate) fn set_service(&mut self, service: &ServiceRef) {
        self.service = ServiceName { namespace: service.namespace.clone(), name: service.name.clone() };
    }

    pub(crate) fn note(&mut self, field: &str, value: &dyn std::fmt::Display) {
        self.line.iter_mut().for_each(|line| line[field] = value.to_string().into());
    }
}

impl Drop for Record {
    fn drop(&mut self) {
        let took = self.start.elapsed();
        if let Some(counters) = &self.counters {
            counters.in_flight.fetch_sub(1, Relaxed);
            let finished = Finished { request: &self.request, status: self.status, is_loop: self.is_loop, took };
            counters.count_for(std::mem::take(&mut self.service), &finished);
        }
        let counters = self.counters.as_ref().unwrap_or(&self.recorder.unrouted);
        counters.by_class[class_of(self.status)].fetch_add(1, Relaxed);
        counters.duration.took(took);
        if let Some((mut line, log)) = self.line.take().zip(self.recorder.log.as_ref()) {
            line["status"] = self.status.into();
            line["bytes"] = self.bytes.into();
            line["seconds"] = (took.as_micros() as f64 / 1e6).into();
            self.failure.take().into_iter().for_each(|failure| line["error"] = failure.into());
            // A slow disk loses lines, and delays no request.
            let _full = log.try_send(format!("{line}\n").into_bytes());
        }
    }
}
