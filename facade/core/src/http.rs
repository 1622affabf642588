//! The HTTP API: types for mounting it in a host program and managing its users, and a client for remote clusters.

pub use steersman_http::{
    AlertLabel, AuditError, AuditLog, AuditOptions, Authentication, Body, ClientError, FindingsSettings,
    FindingsWebhook, HttpApi, InvalidAuthentication, InvalidFindingsSetting, InvalidToken, JoinToken, RemoteClient,
    RemoteConfig, TokenTable, User, pki,
};

// These names stay reachable for programs written for earlier versions.
#[doc(hidden)]
pub use steersman_http::{
    ApiService, ApiServiceBuilder, BoxError, ForeignClient, Joins, LinkIssuer, LogRelay, MessageLink, Mirrored, Peers,
    PodNames, REQUEST, RemoteWorkers, RotatingFile, ServiceConfig, Transport, Uplink, WithoutStreams, api_server, auth,
    claim_for_server, client, create_join_token, join_cluster, join_servers, k4s, keep_renewed, open_volume_restore,
    reader, serve, tunnel,
};
