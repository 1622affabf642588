//! The port for the network of a host, which carries the traffic of Services, routes and pods on its nodes.

use crate::node_agent::TrafficDrain;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use steersman_domain::Str;
use steersman_domain::ports::Meter;

/// A running network, as a server or an agent uses it. It follows the API by itself. Dropping it ends its part in this
/// process at once.
#[async_trait::async_trait]
pub trait HostNetwork: Send + Sync {
    /// Returns the port by which the agents drain the traffic of their pods.
    fn traffic(&self) -> Arc<dyn TrafficDrain>;

    /// Returns its metrics.
    fn meter(&self) -> Arc<dyn Meter>;

    /// Returns the port at which other hosts reach each node.
    fn ports(&self) -> BTreeMap<Str, u16>;

    /// Resolves with the reason once the API refuses the certificate of this process.
    fn revoked(&self) -> Pin<Box<dyn Future<Output = String> + Send>>;

    /// Ends the part of the network that is in this process.
    async fn leave(&self);

    /// Closes all listeners and connections. Returns when they are closed.
    async fn shutdown(&self);
}
