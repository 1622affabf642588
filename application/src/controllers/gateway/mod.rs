//! The controller of Ingresses and of the Gateway API. It compiles each object to an entry of the routing table
//! ([`crate::gateway`]), and writes the object's status.
//!
//! | Subject | Modules |
//! |---|---|
//! | The fields of all these objects, as structs | `api` |
//! | Ingress | `ingress`, `annotations` |
//! | GatewayClass, Gateway, ListenerSet | `class`, `gateways`, `listeners`, `gateway_status` |
//! | HTTPRoute, GRPCRoute, TLSRoute | `routes`, `attachment`, `rules`, `matches`, `filters` |
//! | Services as backends, BackendTLSPolicy | `backends`, `backend_tls` |
//! | The ConfigMap with the settings of all gateways | `settings` |
//! | Objects that are too large for an entry | `oversize` |
//! | The Services through which clients connect | `frontend` |
//!
//! These modules read through a [`View`], which records a *topic* for each object, list or index that they read.
//! When an object changes, `triggers` finds the objects that have read one of its topics, and they are reconciled
//! again.

mod annotations;
mod attachment;
mod backend_tls;
mod backends;
mod certificates;
mod class;
mod filters;
mod frontend;
mod gateway_status;
mod gateways;
mod ingress;
mod listeners;
mod matches;
mod oversize;
mod routes;
mod rules;
mod settings;
mod status;
#[cfg(test)]
mod tests;
mod triggers;
mod view;

pub(super) use routes::PlannedRoute;

use super::cluster::api_access::ApiBoard;
use super::{Moment, Outcome, Reconciler};
use crate::gateway::{ENTRY_NAMESPACE, Entry, Source, kind_of};
use crate::snapshot::Snapshot;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::Change;
use steersman_domain::{Key, Object, Secret, Time};
use triggers::{KINDS, Readers, reconciled_source};
use view::View;

/// A Gateway counts all of its routes whenever one of them changes. With more routes than this, it pauses between
/// two counts.
const MAX_ROUTES_WITHOUT_PAUSE: usize = 100;
/// The length of that pause for each route. Counting a route takes about a tenth of this time.
const PAUSE_PER_ROUTE: Duration = Duration::from_micros(100);

/// The controller.
#[derive(Debug, Default)]
pub(crate) struct Gateways {
    board: Arc<ApiBoard>,
    readers: Readers,
    pauses: BTreeMap<Key, Pause>,
}

/// A time in which a Gateway or a ListenerSet with many routes is not reconciled.
#[derive(Debug)]
struct Pause {
    /// The generation of the object. A change of its spec ends the pause at once.
    generation: i64,
    /// The end, in monotonic time.
    until: Duration,
}

/// Returns the entry that an Ingress in a snapshot would get, without its certificates. Returns `None` if the gateway
/// does not serve that Ingress.
pub(super) fn dry_run(snapshot: &Snapshot, ingress: &Key, now: Time) -> Option<Entry> {
    ingress::dry_run(&mut View::new(snapshot, ingress, now, None))
}

/// Returns what a Gateway API route in a snapshot would get, or `None` if the gateway does not serve it.
pub(super) fn dry_run_route(snapshot: &Snapshot, route: &Key, now: Time) -> Option<PlannedRoute> {
    routes::dry_run(&mut View::new(snapshot, route, now, None))
}

/// Returns the problems that the backends of a Gateway API route in a snapshot would have.
pub(super) fn unresolved_references(snapshot: &Snapshot, route: &Key, now: Time) -> Vec<crate::gateway::Problem> {
    routes::unresolved_references(&mut View::new(snapshot, route, now, None))
}

impl Gateways {
    pub(crate) fn new(board: Arc<ApiBoard>) -> Self {
        Gateways { board, ..Gateways::default() }
    }
}

impl Reconciler for Gateways {
    fn name(&self) -> &'static str {
        "gateway-controller"
    }

    fn triggers(&self, change: &Change, _: &Snapshot) -> Vec<Key> {
        self.readers.triggered_by(change).into_iter().collect()
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        let mut keys = BTreeSet::from([frontend::ingress_service_key(), class::built_in_key()]);
        for kind in KINDS {
            keys.extend(snapshot.dynamic(&kind_of(kind)).map(Object::key));
        }
        keys.extend(snapshot.object(&Source::of_settings().key()).map(Object::key));
        // An object may have been deleted while no controller ran. Reconciling its key removes its entry.
        for secret in snapshot.in_namespace::<Secret>(ENTRY_NAMESPACE) {
            if let Some(source) = reconciled_source(secret) {
                keys.insert(source.key());
            }
        }
        keys.into_iter().collect()
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        let generation = snapshot.object(key).map(|object| object.meta().generation);
        if let Some(pause) = self.pauses.get(key)
            && Some(pause.generation) == generation
            && now.monotonic < pause.until
        {
            return Outcome { requeue_after: Some(pause.until - now.monotonic), ..Outcome::default() };
        }
        self.pauses.remove(key);

        let mut view = View::new(snapshot, key, now.time, self.board.certificates());
        match key.kind_names().kind {
            "Service" => frontend::reconcile_ingress_service(&mut view),
            "ConfigMap" => settings::reconcile(&mut view),
            "Ingress" => ingress::reconcile(&mut view),
            "GatewayClass" => class::reconcile(&mut view),
            "Gateway" | "ListenerSet" => gateways::reconcile(&mut view),
            "BackendTLSPolicy" => backend_tls::reconcile(&mut view),
            _ => routes::reconcile(&mut view),
        }

        let routes = snapshot.linked(&format!("routes/{}", view.source)).map_or(0, imbl::OrdSet::len);
        if routes > MAX_ROUTES_WITHOUT_PAUSE
            && let Some(generation) = generation
        {
            let length = PAUSE_PER_ROUTE.saturating_mul(routes.try_into().unwrap_or(u32::MAX));
            self.pauses.insert(key.clone(), Pause { generation, until: now.monotonic + length });
        }
        self.readers.replace(key, view.topics);
        view.outcome
    }
}
