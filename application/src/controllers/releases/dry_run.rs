//! Runs the preflight checks of a release's routes without creating the release.

use super::preflight::Preflight;
use super::target::Target;
use crate::client::Selection;
use crate::controllers::Moment;
use crate::gateway::{Source, all_entries, kind_of};
use crate::releases::{Record, Release, RouteCheck};
use crate::snapshot::Snapshot;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::dynamic::builtin::{INGRESS, INGRESS_CLASS};
use steersman_domain::object::DecodeError;
use steersman_domain::ports::Scope;
use steersman_domain::{Kind, Time};

/// Returns the objects that [`check_routes`] reads. Hostnames, Gateways and backends are shared between namespaces.
pub fn route_check_selections(namespace: &str) -> Vec<Selection> {
    let own = [Kind::Secret, Kind::Pod, Kind::ReplicaSet, Kind::Deployment, Kind::StatefulSet, Kind::DaemonSet];
    let gateway_api = ["GatewayClass", "Gateway", "ListenerSet", "ReferenceGrant", "HTTPRoute", "GRPCRoute"];
    let mut scopes = vec![
        Scope::kind(Kind::Namespace),
        Scope::kind(Kind::Service),
        Scope::around(&Source::of_settings().key()),
        INGRESS.scope(),
        INGRESS_CLASS.scope(),
    ];
    scopes.extend(own.map(|kind| Scope::namespaced(kind, namespace)));
    scopes.extend(gateway_api.map(|kind| kind_of(kind).scope()));
    scopes.into_iter().map(|scope| Selection { scope, ..Selection::default() }).chain([all_entries()]).collect()
}

/// Returns what the preflight checks would say about the routes in a record.
///
/// # Errors
/// When one of the record's objects is malformed.
pub fn check_routes(
    record: &Record,
    namespace: &str,
    snapshot: &Snapshot,
    now: Time,
) -> Result<RouteCheck, DecodeError> {
    let mut release = Release::default();
    release.metadata.namespace = namespace.into();
    let target = Arc::new(Target::decode(record, namespace)?);
    let preflight = Preflight::new(target, &release, snapshot, Moment { time: now, monotonic: Duration::ZERO });
    Ok(preflight.route_check(snapshot))
}
