//! The application layer, re-exported under its published paths: the pure decision logic from `steersman-application`,
//! and the loops from `steersman-driver` that act on it.

pub use steersman_application::{autoscaling, client, healing, scheduling, snapshot};
#[doc(hidden)]
pub use steersman_application::{controllers, pod, storage};
pub use steersman_driver::api;

/// Former name of [`controllers`].
#[doc(hidden)]
pub mod reconcile {
    pub use steersman_application::controllers::cluster::{housekeeping, namespace, tokens};
    pub use steersman_application::controllers::nodes::{node_lifecycle, overdue, recovery};
    pub use steersman_application::controllers::storage::ephemeral;
    pub use steersman_application::controllers::workloads::{
        cron_job, daemon_set, deployment, horizontal, job, replica_set, stateful_set,
    };
    pub use steersman_application::controllers::{
        FIELD_MANAGER, Heal, Moment, Note, Outcome, Reconciler, Settings, all, all_with_api, cluster, disruption,
        endpoints, fnv64, garbage, healing, load_balancer, nodes, of_api_server, storage, workloads,
    };
}

/// Former name of [`api`].
#[doc(hidden)]
pub mod usecase {
    pub use steersman_driver::api::{
        Api, ApiBuilder, ApiConfig, ApiPorts, EVICTION_REFUSED, EvictionTimeouts, FieldTracker, History, InvalidCidr,
        MAX_PREDICTED_PODS, NAMESPACE_TERMINATING, ObjectDiff, Page, PageQuery, Point, SEVERAL_BUDGETS,
        SYSTEM_NAMESPACES, ServiceCidr, StateMetrics, TrackedUpdate, explain, is_selected, logs, merge_string_data,
        select_change, streams, supported_fields, usage_history,
    };
}

/// Event loops: scheduler, controllers and node agents.
#[doc(hidden)]
pub mod driver {
    #[doc(hidden)]
    pub use steersman_application::snapshot as world;
    #[doc(hidden)]
    pub use steersman_driver::node_agent as agent;
    pub use steersman_driver::{
        api, controllers, housekeeping, leadership, node_agent, provisioning, scheduler, services, spawner,
        usage_history, virtual_time,
    };
}
