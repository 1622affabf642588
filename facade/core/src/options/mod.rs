//! Options of a cluster, by topic.

pub(crate) mod api_server;
pub(crate) mod autoscaling;
pub(crate) mod controllers;
pub(crate) mod healing;
pub(crate) mod metrics;
pub(crate) mod scheduling;
