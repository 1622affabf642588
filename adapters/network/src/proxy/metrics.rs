//! Metrics of a Service, stored as atomics and read as one snapshot.

use super::spec::ServiceKey;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use steersman_domain::ports::{Family, Page, Value};

const CONNECTIONS: Family<'_> =
    Family::counter("steersman_service_connections", "Connections to a Service, plus UDP clients.");
const ACTIVE: Family<'_> =
    Family::gauge("steersman_service_connections_active", "Open connections to a Service, plus active UDP clients.");
const BYTES: Family<'_> =
    Family::counter("steersman_service_bytes", "Bytes relayed to (in) and from (out) the pods of a Service.");
const RETRIES: Family<'_> =
    Family::counter("steersman_service_retries", "Failed connection attempts that were retried on another pod.");
const REFUSED: Family<'_> = Family::counter(
    "steersman_service_refusals",
    "Connections and datagrams that were rejected because no pod was ready or reachable.",
);

/// The metrics of a Service since it was first applied. All except `active` are counters.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ServiceMetrics {
    /// Accepted TCP connections, and new UDP clients.
    pub connections: u64,
    /// Open connections and active UDP clients.
    pub active: u64,
    /// Failed connects that were retried on another endpoint.
    pub retries: u64,
    /// Connections and datagrams that were rejected because no ready endpoint was reachable.
    pub refused: u64,
    /// Bytes from clients to endpoints.
    pub bytes_in: u64,
    /// Bytes from endpoints to clients.
    pub bytes_out: u64,
}

/// Relayed bytes by direction.
#[derive(Debug, Default)]
pub(super) struct RelayedBytes {
    bytes_in: AtomicU64,
    bytes_out: AtomicU64,
}

impl RelayedBytes {
    /// Counts bytes from a client to its endpoint.
    pub(super) fn add_in(&self, bytes: usize) {
        self.bytes_in.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Counts bytes from an endpoint to its client.
    pub(super) fn add_out(&self, bytes: usize) {
        self.bytes_out.fetch_add(bytes as u64, Ordering::Relaxed);
    }
}

#[derive(Debug, Default)]
pub(super) struct Counters {
    connections: AtomicU64,
    active: AtomicU64,
    retries: AtomicU64,
    refused: AtomicU64,
    pub(super) relayed: RelayedBytes,
}

impl Counters {
    /// Counts a connection, which is active until the guard is dropped.
    pub(super) fn open(self: &Arc<Self>) -> ActiveGuard {
        self.connections.fetch_add(1, Ordering::Relaxed);
        self.active.fetch_add(1, Ordering::Relaxed);
        ActiveGuard { counters: self.clone() }
    }

    pub(super) fn retry(&self) {
        self.retries.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn refuse(&self) {
        self.refused.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn snapshot(&self) -> ServiceMetrics {
        ServiceMetrics {
            connections: self.connections.load(Ordering::Relaxed),
            active: self.active.load(Ordering::Relaxed),
            retries: self.retries.load(Ordering::Relaxed),
            refused: self.refused.load(Ordering::Relaxed),
            bytes_in: self.relayed.bytes_in.load(Ordering::Relaxed),
            bytes_out: self.relayed.bytes_out.load(Ordering::Relaxed),
        }
    }
}

/// Decrements the number of active connections when dropped.
#[derive(Debug)]
pub(super) struct ActiveGuard {
    counters: Arc<Counters>,
}

impl Drop for ActiveGuard {
    fn drop(&mut self) {
        self.counters.active.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Exports the metrics of these Services.
pub(super) fn export(services: &BTreeMap<ServiceKey, ServiceMetrics>, page: &mut dyn Page) {
    let mut counts = |family: &Family<'_>, count: fn(&ServiceMetrics) -> u64| {
        page.family(family, &mut |series| {
            for (key, metrics) in services {
                series.put(&[("namespace", &key.namespace), ("service", &key.name)], Value::Count(count(metrics)));
            }
        });
    };
    counts(&CONNECTIONS, |metrics| metrics.connections);
    counts(&ACTIVE, |metrics| metrics.active);
    counts(&RETRIES, |metrics| metrics.retries);
    counts(&REFUSED, |metrics| metrics.refused);
    page.family(&BYTES, &mut |series| {
        for (key, metrics) in services {
            for (direction, bytes) in [("in", metrics.bytes_in), ("out", metrics.bytes_out)] {
                let labels = [("namespace", &*key.namespace), ("service", &key.name), ("direction", direction)];
                series.put(&labels, Value::Count(bytes));
            }
        }
    });
}
