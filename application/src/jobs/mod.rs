//! Typed background jobs and workers: the objects that represent them, and how to read a job's outcome.
//!
//! A job is a Job, a schedule is a CronJob, and a set of workers is a Deployment. The Job controller enforces the
//! concurrency limit and records the outcome. See ADR 0070 for the design.

mod objects;
mod state;

pub use objects::{cron_job, function_container, job, keyed_name, set_parameters, unique_name, workers};
pub use state::{JobEnd, JobPhase, end, phase};
