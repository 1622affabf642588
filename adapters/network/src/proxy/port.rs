//! The state that all tasks of one Service port share.

use super::backend::{Backend, Lease};
use super::balance::Table;
use super::bind::{BindRequest, PortReport, PortState};
use super::metrics::Counters;
use super::shared::Shared;
use parking_lot::Mutex;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::time::Instant;

/// One Service port on one virtual IP.
pub(super) struct Port {
    pub(super) binding: BindRequest,
    pub(super) counters: Arc<Counters>,
    pub(super) shared: Arc<Shared>,
    pub(super) table: Mutex<Table>,
    http: AtomicBool,
    state: Mutex<Option<PortState>>,
}

impl Port {
    pub(super) fn new(binding: BindRequest, counters: Arc<Counters>, shared: Arc<Shared>) -> Self {
        let table = Mutex::new(Table::new(shared.config.affinity_clients_per_port));
        Self { binding, counters, shared, table, http: AtomicBool::new(false), state: Mutex::new(None) }
    }

    pub(super) fn is_http(&self) -> bool {
        self.http.load(Ordering::Relaxed)
    }

    /// Applies to connections that are accepted from now on.
    pub(super) fn set_http(&self, http: bool) {
        self.http.store(http, Ordering::Relaxed);
    }

    pub(super) fn pick(&self, client: Ipv4Addr, tried: &[Arc<Backend>]) -> Option<Lease> {
        self.table.lock().pick(client, tried, Instant::now())
    }

    /// Moves an endpoint to the end of the order for a while, after a failed connect.
    pub(super) fn suspect(&self, backend: &Backend) {
        backend.suspect(Instant::now() + self.shared.config.suspicion_period);
    }

    pub(super) fn state(&self) -> Option<PortState> {
        self.state.lock().clone()
    }

    /// Stores the state, and reports it if it has changed. A full channel drops the report; the
    /// state remains readable.
    pub(super) fn set_state(&self, state: PortState) {
        let BindRequest { service, protocol, port, .. } = self.binding.clone();
        let mut current = self.state.lock();
        if current.as_ref() == Some(&state) {
            return;
        }
        *current = Some(state.clone());
        if self.shared.reports.try_send(PortReport { service, protocol, port, state }).is_err() {
            tracing::debug!(service = %self.binding.service, port, "dropped a port report: the channel is full or \
                closed");
        }
    }
}
