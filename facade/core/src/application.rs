//! The built-in implementations of the decision ports, scheduler plug-ins, and the low-level API client.

/// The API behind [`Cluster::api`](crate::Cluster::api), and the address range for Services.
pub mod api {
    pub use steersman_driver::api::{Api, InvalidCidr, ServiceCidr};
}

/// The built-in implementation of the [`AutoScaler`](crate::domain::ports::AutoScaler) port.
pub mod autoscaling {
    pub use steersman_application::autoscaling::HorizontalAutoScaler;
}

/// The client behind a [`Handle`](crate::Handle), for batches and for writes with options.
pub mod client {
    pub use steersman_application::client::{
        Client, DeleteOptions, IdempotencyKey, Part, Propagation, Selection, Write, WriteOptions,
    };
}

/// The built-in implementation of the [`SelfHealer`](crate::domain::ports::SelfHealer) port.
pub mod healing {
    pub use steersman_application::healing::DefaultHealer;
}

/// The built-in scheduler and its plug-ins. To extend it, implement [`Filter`](scheduling::Filter) or
/// [`Score`](scheduling::Score), and add your plug-in to a [`Profile`](scheduling::Profile).
pub mod scheduling {
    pub use steersman_application::scheduling::{
        AllocatedResources, Basis, Budget, CycleInput, DefaultScheduler, Demand, Eligible, Filter, Load, NodeInfo,
        Nodes, PodSelector, Preference, PreparedFilter, PreparedScore, Profile, ProfileError, Query, Reason,
        RuntimeClasses, Scheduler, SchedulingContext, Score, Spread, Term, Terms, VolumeWrites, Weight,
        default_profiles, filters, scores,
    };
}
