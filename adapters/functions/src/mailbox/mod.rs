//! Mailboxes for processes. A pod with the annotation `steersman.io/mailbox` receives messages as
//! functions do. Its main container reads them from a Unix socket, whose path is in the variable
//! [`MAILBOX_VARIABLE`]. The module `lines` documents the protocol.
//!
//! [`MailboxRuntime`] wraps another runtime, and adds only the mailboxes.

mod connection;
mod lines;
mod remote;
mod run;
mod runtime;
#[cfg(test)]
mod tests;

pub use remote::RemoteMailbox;
pub use run::PodNames;
pub use runtime::{MailboxConfig, MailboxRuntime};

/// Environment variable with the path of the socket.
pub const MAILBOX_VARIABLE: &str = "STEERSMAN_MAILBOX";
/// Environment variable with the name of the pod.
pub const NAME_VARIABLE: &str = "STEERSMAN_POD";
