//! The part of the routing table that one object contributes.

use super::rule::{Filter, Rule};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;
use steersman_domain::views::gateway_api::Reference;
use steersman_domain::{Str, Time};

/// The namespace of the Secrets with entries.
pub const ENTRY_NAMESPACE: &str = "kube-system";

/// An object that has an entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Source {
    /// Its namespace.
    pub namespace: Str,
    /// Its name.
    pub name: Str,
    /// Its kind, such as `HTTPRoute`.
    pub kind: Str,
}

impl Source {
    /// Returns the object that a reference names.
    pub(crate) fn of_reference(reference: &Reference, default_kind: &str, default_namespace: &str) -> Self {
        Source {
            kind: reference.kind.as_deref().unwrap_or(default_kind).into(),
            namespace: reference.namespace.as_deref().unwrap_or(default_namespace).into(),
            name: reference.name.text().into(),
        }
    }

    /// Returns the source of the entry with a namespace's account for ACME.
    pub fn of_account(namespace: &str) -> Self {
        Source { kind: "Account".into(), namespace: namespace.into(), name: "acme".into() }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.kind, self.namespace, self.name)
    }
}

/// A port of a Service.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ServiceRef {
    /// The namespace of the Service.
    pub namespace: Str,
    /// Its name.
    pub name: Str,
    /// The number of the port.
    pub port: u16,
}

impl ServiceRef {
    /// Returns a port of the Service of all Ingresses.
    pub fn of_ingresses(port: u16) -> Self {
        ServiceRef { namespace: ENTRY_NAMESPACE.into(), name: super::INGRESS_SERVICE.into(), port }
    }
}

impl fmt::Display for ServiceRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}:{}", self.namespace, self.name, self.port)
    }
}

/// The listeners or the rules of one object.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Entry {
    /// The object.
    pub source: Source,
    /// Its creation in seconds. The older of two equal rules wins.
    pub created: i64,
    /// The listeners of a Gateway or a ListenerSet.
    pub listeners: Vec<Arc<Listener>>,
    /// The listeners that serve the rules.
    pub attachments: Vec<Attachment>,
    /// The filters of all rules, before their own.
    pub filters: Vec<Filter>,
    /// The rules.
    pub rules: Vec<Rule>,
    /// The certificates of an Ingress.
    pub certificates: Vec<HostCertificate>,
    /// The certificates that are missing or due for renewal.
    pub orders: Vec<Order>,
    /// The parts of the object that do not work as written.
    pub problems: Vec<Problem>,
    /// True if an autoscaler reads the traffic of the rules.
    pub is_measured: bool,
    /// The thumbprint of a namespace's account for ACME, in an entry of its own.
    pub thumbprint: Option<Str>,
}

/// The protocol of a listener.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Protocol {
    /// HTTP without TLS.
    #[default]
    Http,
    /// HTTP in TLS.
    Https,
    /// Any protocol in TLS, which the gateway terminates.
    Terminate,
    /// TLS that is relayed by its server name.
    Passthrough,
}

/// The recipient of connections to a port for some host names.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Listener {
    /// The name by which routes attach.
    pub id: Str,
    /// The port.
    pub at: ServiceRef,
    /// The host name, with a wildcard or empty for all.
    pub host: Str,
    /// The protocol.
    pub protocol: Protocol,
    /// Its certificates. The first one is the default.
    pub certificates: Vec<Arc<KeyPair>>,
    /// The authorities of the certificates that clients must have, in PEM. If the text is empty, clients are asked for
    /// a certificate, but are admitted without one.
    pub client_authorities: Option<Arc<str>>,
    /// The certificate for backends that ask for one.
    pub identity: Option<Arc<KeyPair>>,
}

impl Listener {
    /// The ID of both listeners of Ingresses.
    pub const INGRESS: &str = "Ingress";
}

/// A listener that serves a route.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Attachment {
    /// The ID of the listener.
    pub listener: Str,
    /// The host names that the listener and the route have in common.
    pub hosts: Vec<Str>,
}

/// A certificate with its chain, and its key, in PEM.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct KeyPair {
    /// The certificates.
    pub chain: String,
    /// The private key.
    pub key: String,
}

impl fmt::Debug for KeyPair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyPair").finish_non_exhaustive()
    }
}

/// The certificate of some hosts of an Ingress.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HostCertificate {
    /// The host names.
    pub hosts: Vec<Str>,
    /// The certificate, if it is usable.
    pub pair: Option<Arc<KeyPair>>,
    /// True if the Ingress asks for TLS. False for a certificate that a name below `localhost` gets without asking.
    pub is_declared: bool,
}

/// A certificate to get by ACME.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Order {
    /// The Secret for it, in the namespace of the source.
    pub secret: Str,
    /// Its names.
    pub hosts: Vec<Str>,
    /// The port that responds to the challenges.
    pub at: ServiceRef,
}

/// A reason why a part of an object does not work.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// The cause in CamelCase.
    pub reason: Str,
    /// The explanation, with a remedy.
    pub message: String,
}

impl Problem {
    /// Creates a problem.
    pub fn new(reason: &str, message: impl Into<String>) -> Self {
        Problem { reason: reason.into(), message: message.into() }
    }
}

/// The period and the names of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Validity {
    /// The start.
    pub from: Time,
    /// The end.
    pub until: Time,
    /// The DNS names.
    pub names: Vec<Str>,
}

/// The cryptography that the controller needs.
pub trait Certificates: fmt::Debug + Send + Sync {
    /// Reads a certificate, and checks that a server can use it with its key.
    ///
    /// # Errors
    /// The reason why it cannot.
    fn inspect(&self, pair: &KeyPair) -> Result<Validity, String>;

    /// Issues a certificate for a server by the cluster's authority.
    ///
    /// # Errors
    /// The reason why the name cannot have one.
    fn issue(&self, host: &str) -> Result<KeyPair, String>;

    /// Returns whether a certificate from [`Certificates::issue`] is of the authority that issues now.
    fn has_issued(&self, _pair: &KeyPair) -> bool {
        true
    }

    /// Returns the URL of the ACME directory at which this server orders certificates, if it orders any.
    fn acme_directory(&self) -> Option<Str> {
        None
    }

    /// Returns whether the administrator lets a namespace order a certificate for a wildcard.
    fn allows_wildcard(&self, _namespace: &str, _wildcard: &str) -> bool {
        false
    }
}
