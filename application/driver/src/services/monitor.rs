//! The service that finds failed pods and lost nodes.

use super::is_lost;
use crate::node_agent::probe_action;
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_domain::ports::{self, HealthCheck, NodeRepository, PodRepository, RepositoryError, Unhealthy};
use steersman_domain::{Container, Key, Pod, PodPhase, Resource as _, RestartPolicy, Str, Uid};
use tokio::sync::Mutex;

/// Something to heal.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Finding {
    /// A container has crashed, is in a crash loop, or has failed its liveness probe.
    Pod {
        /// Its pod.
        pod: Key,
        /// The UID of the pod.
        uid: Uid,
        /// Its restarts so far. After a further one, the finding is out of date.
        restarts: i32,
        /// Its name.
        container: Str,
        /// The problem.
        reason: String,
    },
    /// The node of this name is not ready.
    Node(Str),
}

/// Finds what a [`SelfHealer`](super::SelfHealer) has to heal.
pub struct HealthMonitor {
    pods: Arc<dyn PodRepository>,
    nodes: Arc<dyn NodeRepository>,
    probes: Option<Arc<dyn ports::HealthMonitor>>,
    /// Consecutive failures of probes, by pod and container.
    failures: Mutex<BTreeMap<(Uid, Str), u32>>,
}

impl HealthMonitor {
    /// Creates the service, which reads the status of pods and nodes.
    pub fn new(pods: Arc<dyn PodRepository>, nodes: Arc<dyn NodeRepository>) -> Self {
        HealthMonitor { pods, nodes, probes: None, failures: Mutex::default() }
    }

    /// Also runs the liveness probes of running pods, once per check. One counts when it has reached
    /// its `failureThreshold`.
    #[must_use]
    pub fn with_probes(self, probes: Arc<dyn ports::HealthMonitor>) -> Self {
        HealthMonitor { probes: Some(probes), ..self }
    }

    /// Returns the lost nodes, and then the failed pods of the others. Pods that have ended for good
    /// are left out.
    ///
    /// # Errors
    /// When a repository fails.
    pub async fn check_health(&self) -> Result<Vec<Finding>, RepositoryError> {
        let nodes = self.nodes.list(None).await?;
        let lost: Vec<Str> = nodes.iter().filter(|node| is_lost(node)).map(|node| node.metadata.name.clone()).collect();
        let mut findings: Vec<Finding> = lost.iter().cloned().map(Finding::Node).collect();
        let mut failures = self.failures.lock().await;
        let before = std::mem::take(&mut *failures);
        for pod in
            self.pods.list(None).await?.iter().filter(|pod| pod.is_active() && !lost.contains(&pod.spec.node_name))
        {
            for container in pod.spec.init_containers.iter().chain(&pod.spec.containers) {
                let id = (pod.metadata.uid.clone(), container.name.clone());
                let reason = match (exit_code(pod, &container.name), self.probe(pod, container).await) {
                    (Some(code), _) => format!("exit code {code}"),
                    (None, None) => continue,
                    (None, Some((error, threshold))) => {
                        let count = before.get(&id).map_or(1, |count| count + 1);
                        if count < threshold {
                            failures.insert(id, count);
                            continue;
                        }
                        format!("liveness probe failed: {error}")
                    }
                };
                let restarts = restarts(pod, &container.name);
                findings.push(Finding::Pod { pod: pod.key(), uid: id.0, restarts, container: id.1, reason });
                break;
            }
        }
        Ok(findings)
    }

    /// Returns the failure of a liveness probe, and how many of them the container may have.
    async fn probe(&self, pod: &Pod, container: &Container) -> Option<(Unhealthy, u32)> {
        let probe = container.liveness_probe.as_ref().filter(|_| pod.status.phase == PodPhase::Running)?;
        let probes = self.probes.as_ref()?;
        let outcome = match probe_action(container, probe) {
            Ok(action) => {
                let ip = pod.status.pod_ip.parse().ok()?;
                let container = container.name.clone();
                probes
                    .check(&HealthCheck {
                        pod: pod.metadata.uid.clone(),
                        container,
                        ip,
                        action,
                        timeout: probe.timeout(),
                    })
                    .await
            }
            Err(reason) => Err(Unhealthy(reason)),
        };
        outcome.err().map(|error| (error, probe.failures()))
    }
}

/// Returns the exit code of a container that has failed and does not run again yet. As in a cluster, any
/// exit is a failure of a container that should always run.
pub(super) fn exit_code(pod: &Pod, container: &str) -> Option<i32> {
    let status = pod.status.container(container)?;
    if status.state.waiting.as_ref().is_some_and(|waiting| waiting.reason == "CrashLoopBackOff") {
        return Some(status.last_state.terminated.as_ref()?.exit_code.0);
    }
    let end = status.state.terminated.as_ref()?;
    let should_run = pod.spec.restart_policy == RestartPolicy::Always && !is_init(pod, container);
    // With other reasons, a node agent has stopped the container.
    let has_completed = matches!(end.reason.as_str(), "" | "Completed");
    (end.exit_code.0 != 0 || should_run && has_completed).then_some(end.exit_code.0)
}

pub(super) fn is_init(pod: &Pod, container: &str) -> bool {
    pod.spec.init_containers.iter().any(|init| init.name == container)
}

pub(super) fn restarts(pod: &Pod, container: &str) -> i32 {
    pod.status.container(container).map_or(0, |status| status.restart_count.0)
}
