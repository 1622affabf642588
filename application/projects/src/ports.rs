//! The traits through which this crate reaches the outside world. Time comes from the domain's
//! [`Clock`](steersman_domain::ports::Clock).
//!
//! `steersman-cli` implements them for a real machine. See [`memory`](crate::memory) for in-memory versions.

mod images;
mod output;
mod request;
mod transport;
mod workspace;

pub use crate::errors::StatusError;
pub use images::{BlobReader, BuildJob, ImageBuilder, LocalBuild, NoImageStore, NodeImages};
pub use output::{LiveDisplay, Output, RowHealth, StatusRow};
pub use request::{ApiRequest, encode};
pub use transport::{ByteSink, ByteStream, Transport, WebSocket};
pub use workspace::{FileKind, Workspace};
