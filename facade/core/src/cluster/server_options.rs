//! The builder's settings that need the `server` feature. Their setters are in `server/options.rs`.

use super::tls_san::TlsSan;
use crate::Backups;
use std::sync::Arc;
use steersman_backup::BackupRepository;
use steersman_data_path::NetworkSettings;
use steersman_domain::Cidr;
use steersman_domain::pod_logs::LogRetention;
use steersman_gateway::acme::AcmeSettings;
#[cfg(feature = "replication")]
use steersman_http::JoinToken;
use steersman_http::auth::pki::ServingTls;
use steersman_http::{AuditLog, Authentication, BuilderSettings, FindingsSettings, Mirrored, TokenTable};
use steersman_runtime::{DeviceSetting, ImageSettings};

/// The settings whose types only a server has.
#[derive(Clone, Debug, Default)]
pub(crate) struct ServerOptions {
    pub(super) network: NetworkSettings,
    pub(super) devices: Vec<DeviceSetting>,
    pub(super) images: ImageSettings,
    pub(super) log_retention: LogRetention,
    pub(super) backups: Option<Backups>,
    pub(super) backup_repository: Option<BackupRepository>,
    pub(super) tokens: TokenTable,
    pub(super) audit_log: Option<Arc<AuditLog>>,
    pub(super) findings: Box<FindingsSettings>,
    pub(super) max_requests: Option<usize>,
    pub(super) api_clients: Vec<Cidr>,
    pub(super) builder: Box<BuilderSettings>,
    pub(super) acme: Option<AcmeSettings>,
    pub(super) tls: Option<ServingTls>,
    pub(super) tls_sans: Vec<TlsSan>,
    pub(super) authentication: Authentication,
    /// The source of a mirror.
    pub(super) mirror: Option<Mirrored>,
    /// The server to join, and the join token.
    #[cfg(feature = "replication")]
    pub(super) join: Option<(String, Option<JoinToken>)>,
    #[cfg(feature = "replication")]
    pub(super) partitions: Option<steersman_raft::Partitions>,
}
