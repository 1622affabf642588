//! The application layer under its published paths: pure decisions of `steersman-application`, and
//! the loops of `steersman-driver` that carry them out.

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
    pub use steersman_application::controllers::*;
}

/// Former name of [`api`].
#[doc(hidden)]
pub mod usecase {
    pub use steersman_driver::api::*;
}

/// Event loops: scheduler, controllers and node agents.
#[doc(hidden)]
pub mod driver {
    #[doc(hidden)]
    pub use steersman_application::snapshot as world;
    #[doc(hidden)]
    pub use steersman_driver::node_agent as agent;
    pub use steersman_driver::*;
}
