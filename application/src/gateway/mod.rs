//! The routing table of the gateway, which serves Ingresses and the Gateway API.
//!
//! ```text
//! Ingress, Gateway, route ─ controller ─► Entry ─ a Secret in kube-system ─► Table on each host ─► pod
//! ```
//!
//! The controller (`controllers/gateway`) compiles each object to one [`Entry`], in which all references are resolved
//! and all permissions checked. Entries have private keys, so they are stored as Secrets, and nodes may read no other
//! Secret for them. A host merges the entries to a [`Table`], which finds the rule for a request. `network::trace` uses
//! the same table to explain one.
//!
//! To add a feature, add its fields to the structs in `controllers/gateway/api`, compile them to a [`Filter`] or a field
//! of [`Options`] in the controller, and apply that in `adapters/gateway/src/filters`. A host ignores an entry that it
//! cannot decode, so an agent of an earlier release never serves half of a rule. It ignores options that it does not know.

mod allowance;
mod audience;
mod entry;
pub mod hosts;
pub(crate) mod limits;
pub mod maintenance;
mod options;
pub mod path;
mod pattern;
mod rule;
mod stored;
mod table;
pub mod variables;
pub mod visit;

pub use allowance::{Allowance, TooCostly};
pub use entry::{
    Attachment, Certificates, ENTRY_NAMESPACE, Entry, HostCertificate, KeyPair, Listener, Order, Problem, Protocol,
    ServiceRef, Source, Validity,
};
pub(crate) use options::parse_range;
pub use options::{AddressRanges, ClusterSettings, Options, RateLimits};
pub use pattern::Pattern;
pub use rule::{
    Backend, BackendTls, Canary, Condition, Cookie, Cors, ExternalAuth, Filter, HeaderChanges, Match, PathChange,
    PathMatch, Redirect, Rule, Target, Timeouts,
};
pub use stored::{ENTRY_TYPE, GATEWAY_GROUP, all_entries};
pub(crate) use stored::{kind_of, owned_hosts, source_of};
pub use table::{Choice, Found, Query, Route, Table};

/// The gateway's controller name in IngressClasses, GatewayClasses and statuses.
pub const CONTROLLER: &str = "steersman.io/gateway";
/// The label on Services whose connections are sent to the gateway.
pub const SERVICE_LABEL: &str = steersman_domain::network_policy::GATEWAY_LABEL;
/// On a Service with the [`SERVICE_LABEL`] label: a comma-separated list of host addresses to restrict the Service to.
pub const ADDRESSES: &str = "steersman.io/addresses";
/// The label of nodes that neither serve the gateway nor get its keys. Agents cannot change it.
pub const NO_GATEWAY: &str = "node-restriction.kubernetes.io/no-gateway";
/// The Service in [`ENTRY_NAMESPACE`] that serves all Ingresses.
pub const INGRESS_SERVICE: &str = "steersman-ingress";
/// The ConfigMap in [`ENTRY_NAMESPACE`] with the settings of all gateways.
pub(crate) const SETTINGS: &str = "steersman-gateway";
/// A further port of 127.0.0.1 for port 80, on hosts without the privilege for that. Browsers refuse 10080, to which
/// port 80 moves there. It is not 8080, which Services, forwarded ports and other programs often need.
pub const BROWSER_PORT: u16 = 11_080;
/// The start of the condition `PortsBound` of such a Service, once a host has bound its ports. Their numbers follow,
/// separated by commas, up to a semicolon.
pub const LISTENING: &str = "127.0.0.1 listens on ";
/// On a Secret: marks a certificate that was issued through ACME and is renewed automatically.
pub const ISSUED_BY: &str = "steersman.io/acme-directory";
/// The metrics of a route for autoscalers: its rate of requests, and those in flight.
pub const METRICS: [&str; 2] = ["requests-per-second", "requests-in-flight"];
