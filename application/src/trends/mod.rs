//! Metrics history: a week of requests, errors, restarts, CPU and memory for each workload (ADR 0066).
//!
//! Every few seconds, a server adds the gateway counters and a [`ClusterSample`] to its [`MetricsHistory`], which does
//! no I/O. `steer top`, the dashboard and the diagnosis query the history for [`Trends`].

mod backend;
mod counters;
mod history;
mod record;
mod report;
mod sample;
mod series;
#[cfg(test)]
mod tests;

pub use backend::{Backend, RECENT, Slice};
pub use counters::Reading;
pub use history::MetricsHistory;
pub use report::{Mark, Point, Query, Trend, Trends, WEEK};
pub use sample::{ClusterSample, KINDS};
