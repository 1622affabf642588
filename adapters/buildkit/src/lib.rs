//! A client for BuildKit's gRPC API, which builds Dockerfiles in the cluster's builder pods (ADR 0077).
//!
//! A build is three calls on one HTTP/2 connection. `Solve` runs it, `Status` reports its `progress`, and `Session` is a
//! tunnel in which the roles are reversed: BuildKit calls this client for the files of the `context`, for `base_images`,
//! for secrets, and for `ssh` agents. The result stays in BuildKit's content store, from which the caller copies the
//! layers that it lacks.

mod base_images;
mod client;
mod context;
mod error;
mod grpc;
mod options;
mod patterns;
mod ports;
mod progress;
mod session;
mod ssh;
mod wire;

pub use client::{BuiltImage, Client};
pub use error::BuildError;
pub use options::Secrets;
pub use patterns::{InvalidPattern, Patterns};
pub use ports::BuildHost;
