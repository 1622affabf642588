//! Controllers that create pods: Deployments, StatefulSets, DaemonSets, Jobs, and their autoscaler.

mod awaited_jobs;
pub mod cron_job;
pub mod daemon_set;
pub(crate) mod dependencies;
pub(crate) mod dependents;
pub mod deployment;
pub mod horizontal;
pub mod job;
pub(crate) mod pod_names;
mod refusals;
pub mod replica_set;
pub mod replication;
pub(crate) mod revisions;
pub mod stateful_set;
pub(crate) mod template;
