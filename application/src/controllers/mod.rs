//! Controllers: each compares the desired with the actual state of some objects and returns the
//! necessary writes. They are pure: equal input gives equal output, they read only the snapshot,
//! and they never wait. Each field has a single writer.
//!
//! # Add a controller
//!
//! 1. Create `AREA/NAME.rs` in the folder of its area, such as `workloads`, with a type that
//!    implements [`Reconciler`]. `storage/ephemeral.rs` is a short one to copy.
//! 2. Add it to [`all_with_api`] below. The live cluster and the simulation run what is listed there.
//! 3. Test it in its own file with the in-memory cluster of `testing.rs`.

mod changes;
pub mod cluster;
pub mod disruption;
pub mod endpoints;
pub mod garbage;
mod gateway;
pub mod healing;
pub mod load_balancer;
pub(crate) mod network_policy;
pub mod nodes;
mod outcome;
mod ownership;
mod reconciler;
mod releases;
mod set_aside;
mod settings;
pub mod storage;
#[cfg(any(test, feature = "testing"))]
#[cfg_attr(not(test), allow(dead_code))]
#[doc(hidden)]
pub mod testing;
mod volume_moves;
pub mod workloads;

pub use crate::hash::fnv64;
use crate::healing::NodeFinder;
use cluster::api_access::{ApiBoard, ApiService, RootCertificates};
use cluster::definitions::DefinitionReconciler;
use cluster::service_cidr::DefaultServiceCidr;
use cluster::{housekeeping::Housekeeping, namespace::NamespaceReconciler, tokens::JoinTokens};
use load_balancer::LoadBalancers;
use nodes::loopback::LoopbackAddresses;
use nodes::{node_lifecycle::NodeLifecycle, overdue::Overdue, pod_ranges::PodRanges, recovery::Recoveries};
pub use outcome::{Heal, Note, Outcome};
pub use ownership::LOST_OWNER;
pub use reconciler::{Moment, Reconciler};
pub use releases::{check_routes, route_check_selections};
use set_aside::{Bounded, SetAside};
pub use settings::Settings;
use std::sync::Arc;
use storage::ephemeral::EphemeralVolumes;
use workloads::{
    cron_job::CronJobs, daemon_set::DaemonSets, deployment::Deployments, horizontal::Autoscalers, job::Jobs,
    replica_set::ReplicaSets, replication::ReplicationControllers, stateful_set::StatefulSets,
};

/// The field manager of the controllers' writes.
pub const FIELD_MANAGER: &str = "controllers";

/// Returns all controllers of a cluster whose API has no address.
pub fn all(settings: &Settings) -> Vec<Box<dyn Reconciler>> {
    all_with_api(settings, &Arc::default())
}

/// Returns the controllers whose work kube-apiserver does itself, for a test cluster without others.
pub fn of_api_server(api: &Arc<ApiBoard>) -> Vec<Box<dyn Reconciler>> {
    vec![
        Box::new(ApiService::new(api.clone())),
        Box::new(DefaultServiceCidr(api.clone())),
        Box::new(DefinitionReconciler),
        Box::new(Housekeeping::default()),
    ]
}

/// Returns all controllers of a cluster, in the order in which they process a change. The live
/// driver, the simulation and other hosts use this list: add new controllers only here. `api` has
/// the addresses and the CA certificate for programs in pods.
pub fn all_with_api(settings: &Settings, api: &Arc<ApiBoard>) -> Vec<Box<dyn Reconciler>> {
    let (scheduler, profiles, runtime) = settings.placing.clone();
    let finder = NodeFinder::new(scheduler, profiles, &runtime);
    let healer = settings.healer.clone();
    let heartbeats = settings.signs.clone();
    let autoscaler = settings.autoscaler.clone();
    let reported = settings.reported.clone();
    let garbage = garbage::GarbageConfig { node_grace: settings.node_grace, ..garbage::GarbageConfig::default() };
    vec![
        Box::new(NamespaceReconciler),
        Box::new(RootCertificates(api.clone())),
        Box::new(ApiService::new(api.clone())),
        Box::new(Bounded(Deployments::default())),
        Box::new(Bounded(ReplicaSets::default())),
        Box::new(Bounded(ReplicationControllers::default())),
        Box::new(Bounded(DaemonSets::default())),
        Box::new(Bounded(StatefulSets)),
        Box::new(Bounded(CronJobs::default())),
        Box::new(Bounded(Jobs::default())),
        Box::new(workloads::dependencies::Dependencies::default()),
        Box::new(workloads::dependents::Dependents::default()),
        Box::new(releases::Releases::new(api.clone())),
        Box::new(releases::gate::AbandonedGates),
        Box::new(releases::Previews),
        Box::new(Bounded(disruption::Disruptions)),
        Box::new(storage::Storage::default()),
        Box::new(volume_moves::VolumeMoves::new(&runtime)),
        Box::new(Bounded(EphemeralVolumes)),
        Box::new(storage::attachments::Attachments),
        Box::new(Bounded(Autoscalers::new(autoscaler, settings.autoscaler_sync, reported))),
        Box::new(Bounded(endpoints::EndpointsReconciler)),
        Box::new(LoadBalancers::default()),
        Box::new(gateway::Gateways::new(api.clone())),
        Box::new(network_policy::PolicyPeers::default()),
        Box::new(network_policy::UnenforcedPolicies),
        Box::new(healing::HealingController::new(healer.clone(), finder)),
        Box::new(Overdue),
        Box::new(nodes::fencing::Fencing(api.clone())),
        Box::new(Recoveries::new(settings.recovery)),
        Box::new(NodeLifecycle::new(settings.node_grace, healer).with_tracker(heartbeats)),
        Box::new(PodRanges::new(api.clone())),
        Box::new(LoopbackAddresses),
        Box::new(garbage::Garbage::new(garbage)),
        Box::new(DefinitionReconciler),
        Box::new(cluster::migration::Migrations::default()),
        Box::new(cluster::role_aggregation::RoleAggregation),
        Box::new(cluster::token_secrets::TokenSecrets(api.clone())),
        Box::new(DefaultServiceCidr(api.clone())),
        Box::new(cluster::pod_certificates::PodCertificates(api.clone())),
        Box::new(cluster::quota_status::QuotaStatus),
        Box::new(SetAside),
        Box::new(JoinTokens),
        Box::new(Housekeeping::default()),
    ]
}
