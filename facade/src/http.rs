//! The HTTP API: mounting it in a host program, its users, and a client for remote clusters.

// Everything else of the crate stays reachable for programs written for earlier versions.
#[doc(hidden)]
pub use steersman_http::*;
pub use steersman_http::{
    AuditError, AuditLog, AuditOptions, Authentication, Body, ClientError, HttpApi, InvalidAuthentication,
    InvalidToken, JoinToken, RemoteClient, RemoteConfig, TokenTable, User, pki,
};
