//! The traits through which this crate reaches the outside world. Time comes from the domain's
//! [`Clock`](steersman_domain::ports::Clock).
//!
//! `steersman-cli` implements them for a real machine. See [`memory`](crate::memory) for in-memory versions.

mod images;
mod output;
mod transport;
mod workspace;

pub use images::{ImageBuilder, NoImageStore, NodeImages};
pub use output::{LiveDisplay, Output, RowHealth, StatusRow};
pub use transport::{ByteSink, ByteStream, Transport, TransportError, WebSocket};
pub use workspace::{FileKind, Workspace};
