//! The HTTP API: types for mounting it in a host program and managing its users, and a client for remote clusters.

pub use steersman_http::{
    AlertLabel, AuditError, AuditLog, AuditOptions, Authentication, Body, BuilderSettings, ClientError,
    FindingsSettings, FindingsWebhook, HttpApi, InvalidAuthentication, InvalidFindingsSetting, InvalidToken, JoinToken,
    RemoteClient, RemoteConfig, TokenTable, User,
};

/// The cluster's certificate authority and serving certificates.
pub mod pki {
    pub use steersman_http::pki::{Authority, Identity, PkiError, ServingTls};
}
