//! The Kubernetes API over HTTPS, and its client: TLS, routes, bodies, streams and the audit log. What
//! a request may do is decided in `steersman-apiserver`.
//!
//! `kubectl apply` of a Deployment: [`serve`] accepts the connection and notes the client's
//! certificate. `gate` authenticates the user, begins the audit record and waits for a seat in the
//! fair queues. `dispatch` finds the route in the tables of `routing`, and has the API server authorize
//! it. The handler decodes the body, hands the write to the API server, and encodes the result as the
//! client has asked. Node agents and other servers send such requests through [`client`].
//!
//! To add an endpoint or a subresource, write its handler in `handlers` and give it a row in `routing`.
//! A rule for all writes does not belong here: host programs and controllers would miss it.

#![warn(missing_docs)]
// `pki` (CA, server and client certificates, kubeconfig) and `serve` (TLS listener loop) do not
// depend on Kubernetes types; all other modules do.

mod aggregation;
mod audit;
pub mod auth;
mod authorizer;
mod call;
pub mod client;
mod dispatch;
mod fair_queues;
mod findings;
mod gate;
pub(crate) mod handlers;
mod in_process;
pub mod k4s;
mod mirror;
mod mount;
pub(crate) mod node;
mod older_servers;
mod oldest_release;
mod permits;
mod release_inquiries;
mod request_metrics;
mod request_sampling;
pub(crate) mod routing;
pub mod serve;
mod serve_waiting;
mod service;
mod shares;
pub(crate) mod streams;
mod trends;
pub mod tunnel;
mod webhook;
pub(crate) mod wire;

pub use crate::audit::RotatingFile;
pub use crate::audit::{AuditError, AuditLog, AuditOptions};
pub use crate::auth::join::{InvalidToken, JoinToken, Joins, create_join_token};
pub use crate::auth::pki::pods::{PodAuthority, PodKeys};
pub use crate::auth::registration::claim_for_server;
pub use crate::auth::settings::{Authentication, InvalidAuthentication};
pub use crate::auth::user::TokenTable;
pub use crate::client::peers::Peers;
pub use crate::handlers::connect::WithoutStreams;
pub use crate::node::links::{MessageLink, PodNames, RemoteWorkers, Uplink};
pub use crate::node::log_relay::LogRelay;
pub use crate::release_inquiries::answer_inquiries;
pub use crate::trends::{record_trends, save_trends};
pub use crate::wire::REQUEST;
pub use crate::wire::body::{Body, BoxError};
pub use auth::pki;
pub use client::{ClientError, RemoteClient, RemoteConfig, join_as_node, join_cluster, join_servers, keep_renewed};
pub use client::{ForeignClient, Transport};
pub use handlers::diagnosis::reader;
pub use in_process::InProcess;
pub use mount::HttpApi;
pub use request_sampling::sample_requests;
pub use service::builder::ApiServiceBuilder;
pub use service::{ApiService, LinkIssuer, ServiceConfig};
pub use service::{BackupRequests, Mirrored, api_server};
pub use steersman_apiserver::access::user::User;
pub use steersman_apiserver::builders::BuilderSettings;
pub use steersman_notifications::{AlertLabel, FindingsSettings, FindingsWebhook, InvalidFindingsSetting};
