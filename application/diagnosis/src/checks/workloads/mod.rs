//! Deployments, StatefulSets, DaemonSets, Jobs, autoscalers and releases.

pub(super) mod batch;
pub(super) mod budgets;
pub(super) mod creation;
pub(super) mod dependencies;
pub(super) mod exposed_variables;
pub(super) mod job_queues;
pub(super) mod pending;
pub(super) mod releases;
pub(super) mod rollouts;
pub(super) mod scaling;
