//! Finds the causes of failures from the objects of a cluster, their history and the logs of containers.
//!
//! ```text
//! Reader ─► Scene ─► checks ─► findings
//!    ▲                 │
//!    └───── wants ─────┘
//! ```
//!
//! The checks are a pure function of the scene. They note what they have looked for in vain, such as the Secrets of a
//! namespace, and [`examine`] reads that and runs them again. So a diagnosis reads only what it needs (ADR 0042).
//!
//! To add a failure, add a case to `tests/failures` of the workspace, and a check to the file of its kind in `checks`.

#![warn(missing_docs)]

mod change;
mod checks;
mod coverage;
mod edit;
mod examine;
mod finding;
mod near;
mod reader;
mod scene;
mod view;

pub use coverage::Coverage;
pub use edit::Edit;
pub use examine::examine;
pub use finding::{Diagnosis, Finding, ObjectRef, Severity};
pub use reader::{Collection, Log, Reader};
pub use scene::Subject;
