//! Port for health checks, each of which probes a container once from the outside. The caller decides how often to
//! check and what to do with the result.

#![cfg_attr(feature = "testing", allow(missing_debug_implementations, reason = "mocks have nothing to display"))]

use crate::{Str, Uid};
use std::net::Ipv4Addr;
use std::time::Duration;

/// A single health check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HealthCheck {
    /// UID of the pod.
    pub pod: Uid,
    /// Name of the container.
    pub container: Str,
    /// IP address of the pod.
    pub ip: Ipv4Addr,
    /// Type of check.
    pub action: HealthAction,
    /// Timeout of the check.
    pub timeout: Duration,
}

/// A type of health check. An empty `host` stands for the pod's address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HealthAction {
    /// Runs a command in the container, which must exit with 0. For functions, the command is `["mailbox"]`, which
    /// makes a round trip through the mailbox.
    Exec(Vec<String>),
    /// Sends a GET request and expects a status from 200 to 399.
    Http {
        /// If true, uses TLS without verifying the certificate.
        tls: bool,
        /// Target host.
        host: Str,
        /// Target port.
        port: u16,
        /// Path and query, starting with `/`.
        path: String,
        /// Additional headers, which override the defaults.
        headers: Vec<(Str, Str)>,
    },
    /// Opens a TCP connection.
    Tcp {
        /// Target host.
        host: Str,
        /// Target port.
        port: u16,
    },
    /// Calls `grpc.health.v1.Health/Check`, which must return SERVING.
    Grpc {
        /// Target port.
        port: u16,
        /// Service to check.
        service: Str,
    },
}

/// The reason a check failed, as shown in events.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Unhealthy(pub String);

/// Checks the health of containers.
///
/// Checks never connect to link-local or metadata service addresses, whatever host a probe specifies, and never follow
/// redirects to other hosts. They always return within the timeout. Dropping the future cancels the check.
///
/// ```
/// # mod steersman { pub use steersman_domain as domain; }
/// use std::net::Ipv4Addr;
/// use std::time::Duration;
/// use steersman::domain::ports::{HealthAction, HealthCheck, HealthMonitor, Unhealthy};
///
/// struct NoCommands;
///
/// #[async_trait::async_trait]
/// impl HealthMonitor for NoCommands {
///     async fn check(&self, check: &HealthCheck) -> Result<(), Unhealthy> {
///         match check.action {
///             HealthAction::Exec(_) => Err(Unhealthy(format!("{} may run no command", check.container))),
///             _ => Ok(()),
///         }
///     }
/// }
///
/// # let example = async {
/// let check = HealthCheck {
///     pod: Default::default(),
///     container: "web".into(),
///     ip: Ipv4Addr::LOCALHOST,
///     action: HealthAction::Exec(vec!["true".into()]),
///     timeout: Duration::from_secs(1),
/// };
/// assert_eq!(NoCommands.check(&check).await, Err(Unhealthy("web may run no command".into())));
/// # };
/// # let mut context = std::task::Context::from_waker(std::task::Waker::noop());
/// # assert!(std::pin::pin!(example).poll(&mut context).is_ready());
/// ```
#[cfg_attr(feature = "testing", mockall::automock)]
#[async_trait::async_trait]
pub trait HealthMonitor: Send + Sync + 'static {
    /// Runs a check. If it fails, the error says why.
    async fn check(&self, check: &HealthCheck) -> Result<(), Unhealthy>;
}
