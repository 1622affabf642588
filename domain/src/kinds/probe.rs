//! Container health probes and their intervals.

use crate::entity::entity;
use crate::{Container, ExecAction, HttpGetAction, IntOrString, Shared, Str};
use std::time::Duration;

entity! {
    /// A periodic health check. Exactly one action is set. A numeric field that is 0 uses its default.
    pub struct Probe {
        exec: Option<ExecAction> = "exec",
        http_get: Option<HttpGetAction> = "httpGet",
        tcp_socket: Option<TcpSocketAction> = "tcpSocket",
        grpc: Option<GrpcAction> = "grpc",
        /// Seconds from the start of the container to the first check.
        initial_delay_seconds: i32 = "initialDelaySeconds",
        /// Timeout of a check in seconds; default 1.
        timeout_seconds: i32 = "timeoutSeconds",
        /// Seconds between checks; default 10.
        period_seconds: i32 = "periodSeconds",
        /// Consecutive successes after which the container counts as healthy; default 1.
        success_threshold: i32 = "successThreshold",
        /// Consecutive failures after which the container counts as unhealthy; default 3.
        failure_threshold: i32 = "failureThreshold",
        /// The grace period when this probe kills the container. Overrides the pod's grace period.
        termination_grace_period_seconds: Option<i64> = "terminationGracePeriodSeconds",
    }

    /// A port that must accept connections.
    pub struct TcpSocketAction {
        port: IntOrString = "port",
        /// Defaults to the pod's IP address.
        host: Str = "host",
    }

    /// A gRPC server that must respond to `grpc.health.v1.Health/Check` with SERVING.
    pub struct GrpcAction {
        port: i32 = "port",
        /// The service to check, or empty for the whole server.
        service: Option<Str> = "service",
    }

    /// An HTTP request header.
    pub struct HttpHeader {
        name: Str = "name",
        value: Str = "value",
    }
}

/// Purpose of a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ProbeKind {
    /// Detects that the container has started; other probes wait for it.
    Startup,
    /// Restarts the container on failure.
    Liveness,
    /// Controls whether the container receives traffic.
    Readiness,
}

impl ProbeKind {
    /// All probes, in the order of a container's lifecycle.
    pub const ALL: [ProbeKind; 3] = [ProbeKind::Startup, ProbeKind::Liveness, ProbeKind::Readiness];

    /// Returns the capitalized name for messages: `Startup`, `Liveness`, `Readiness`.
    pub fn name(self) -> &'static str {
        match self {
            ProbeKind::Startup => "Startup",
            ProbeKind::Liveness => "Liveness",
            ProbeKind::Readiness => "Readiness",
        }
    }
}

fn seconds(value: i32, default: u64) -> Duration {
    Duration::from_secs(u64::try_from(value).ok().filter(|s| *s > 0).unwrap_or(default))
}

fn count(value: i32, default: u32) -> u32 {
    u32::try_from(value).ok().filter(|n| *n > 0).unwrap_or(default)
}

impl Probe {
    /// Returns the time from the start of the container to the first check.
    pub fn initial_delay(&self) -> Duration {
        seconds(self.initial_delay_seconds, 0)
    }

    /// Returns the timeout of a check.
    pub fn timeout(&self) -> Duration {
        seconds(self.timeout_seconds, 1)
    }

    /// Returns the time between checks.
    pub fn period(&self) -> Duration {
        seconds(self.period_seconds, 10)
    }

    /// Returns the consecutive successes after which the container counts as healthy.
    pub fn successes(&self) -> u32 {
        count(self.success_threshold, 1)
    }

    /// Returns the consecutive failures after which the container counts as unhealthy.
    pub fn failures(&self) -> u32 {
        count(self.failure_threshold, 3)
    }
}

impl Container {
    /// Returns the probe for a purpose.
    pub fn probe(&self, kind: ProbeKind) -> Option<&Shared<Probe>> {
        match kind {
            ProbeKind::Startup => self.startup_probe.as_ref(),
            ProbeKind::Liveness => self.liveness_probe.as_ref(),
            ProbeKind::Readiness => self.readiness_probe.as_ref(),
        }
    }
}
