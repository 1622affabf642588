//! The replacement of the cluster's certificate authority, as objects and the API show it.
//!
//! Once all servers have entered a [`Stage`], one of them writes the announcement, a ConfigMap that nodes may read. It
//! is only a signal: an editor of that ConfigMap must not decide what nodes trust, so they ask a server for the
//! certificates. Each node then confirms them with annotations of its Node, upon which its agent replaces the tokens
//! and the `ca.crt` of its pods.

use crate::node_lease::LEASE_NAMESPACE;
use serde::{Deserialize, Serialize};
use steersman_domain::{Key, Kind, Time};

/// On a node: the comma-separated fingerprints of the certificate authorities it trusts. The first one issued the
/// node's certificate.
pub const NODE_AUTHORITIES: &str = "steersman.io/authorities";
/// On a node: when the current value of [`NODE_AUTHORITIES`] took effect, according to the node's clock.
pub const NODE_AUTHORITIES_SINCE: &str = "steersman.io/authorities-since";
/// The key of the certificates in ConfigMaps and Secrets.
pub const CERTIFICATES: &str = "ca.crt";

/// Returns the key of the announcement. It exists from the first replacement on.
pub fn announcement() -> Key {
    Key::new(Kind::ConfigMap, LEASE_NAMESPACE, "authority.steersman.io")
}

/// Returns the key of the settings that all servers of one store must share, among them the authority.
pub fn shared_settings() -> Key {
    Key::new(Kind::ConfigMap, "kube-system", "steersman-servers")
}

/// The progress of a replacement. A server works with others that are one stage ahead or behind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    /// There is one authority.
    Single,
    /// Both authorities are trusted, and the old one issues.
    Trusting,
    /// Both authorities are trusted, and the new one issues.
    Issuing,
}

/// The request for a stage.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct StageRequest {
    /// The stage to enter.
    pub stage: Stage,
    /// Leaves dependents behind. Servers and nodes are never left behind.
    #[serde(default)]
    pub force: bool,
}

/// The authorities of a cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AuthorityStatus {
    /// The present stage.
    pub stage: Stage,
    /// The trusted authorities. The first one issues.
    pub authorities: Vec<TrustedAuthority>,
    /// Everything that the next stage would break.
    pub dependents: Vec<Dependent>,
}

/// The certificate of an authority.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TrustedAuthority {
    /// The SHA-256 of the certificate, as join tokens contain it.
    pub fingerprint: String,
    /// The end of its validity.
    pub expires: Time,
}

/// Something that is not ready for the next stage.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Dependent {
    /// Its kind.
    pub kind: DependentKind,
    /// Its name, with the namespace if it has one.
    pub name: String,
    /// The cause and the remedy.
    pub reason: String,
}

/// The kind of a [`Dependent`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DependentKind {
    /// A server.
    Server,
    /// A node.
    Node,
    /// A pod with a token.
    Pod,
    /// A Secret with the token of a service account.
    Secret,
    /// A join token that is not used yet.
    JoinToken,
    /// A user at an address.
    Client,
}

impl std::fmt::Display for Dependent {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let kind = match self.kind {
            DependentKind::Server => "server",
            DependentKind::Node => "node",
            DependentKind::Pod => "pod",
            DependentKind::Secret => "secret",
            DependentKind::JoinToken => "join token",
            DependentKind::Client => "client",
        };
        write!(f, "{kind} {}: {}", self.name, self.reason)
    }
}
