//! The audit log: one `audit.k8s.io/v1` event per line for the requests that a policy selects.
//!
//! Events are written before the response is sent, without a buffer that a crash could lose. The
//! bodies of Secrets, of tokens and of Steersman's own endpoints are never written.

mod event;
mod file;
mod log;
mod policy;
mod record;

pub use file::RotatingFile;
pub use log::{AuditError, AuditLog, AuditOptions};
pub(crate) use policy::Target;
pub(crate) use record::Record;
