//! Finds the causes of failures from the objects of a cluster, their history and the logs of containers.
//!
//! ```text
//! Reader ─► Scene ─► checks ─► findings
//!    ▲                 │
//!    └───── wants ─────┘
//! ```
//!
//! The checks are a pure function of the scene, which holds all that has been read so far. When a check looks for
//! something that the scene lacks, such as the Secrets of a namespace, it notes a want. [`examine`] reads what is
//! wanted and runs the checks again. So a diagnosis reads only what it needs (ADR 0042).
//!
//! To add a failure, add a case to `tests/failures` of the workspace, and a check to the folder of its subject in
//! `checks`.

#![warn(missing_docs)]

mod acceptance;
mod changes;
mod checks;
mod compose;
mod cost;
mod coverage;
mod edit;
mod examine;
mod facts;
mod finding;
mod history;
mod kinds;
mod labels;
mod logs;
mod messages;
mod near;
mod reader;
mod release;
mod scene;
mod survey;
mod tracker;
mod traffic;
mod view;

pub use checks::{repository_failure, server_not_live, server_trouble};
pub use coverage::Coverage;
pub use edit::Edit;
pub use examine::examine;
pub use finding::{Diagnosis, Finding, ObjectRef, Severity};
pub use reader::{Collection, Log, Predecessor, Reader, Usage};
pub use release::examine_release;
pub use scene::Subject;
pub use survey::Survey;
pub use tracker::{Changes, FindingId, Tracker, in_turns};
pub use traffic::{Backend, Slice, Unmatched, UnmatchedReason};
pub use traffic::{RouteTraffic, Traffic};
