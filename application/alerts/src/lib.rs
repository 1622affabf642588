//! Decides which findings become alerts, and formats them for Alertmanager and for chats.
//!
//! ```text
//!                               ┌─► Outbox ────► Alert
//! diagnosis ─► OpenFindings ────┤
//!                               └─► Announced ─► News ─► Message
//! ```
//!
//! This crate does no I/O. The API server runs the diagnoses and sends the requests (ADR 0073).

pub mod chat;
mod labels;
mod open;
mod outbox;

pub use labels::{LABELS, labels, severity_label};
pub use open::OpenFindings;
pub use outbox::{Alert, Outbox};
