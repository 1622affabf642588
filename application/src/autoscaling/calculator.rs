//! Replicas for a single metric. Source of the algorithm: Kubernetes
//! `pkg/controller/podautoscaler/replica_calculator.go`.

use std::time::Duration;
use steersman_domain::ports::PodMetrics;
use steersman_domain::{Condition, Container, Pod, PodPhase, Time, meta};

/// Time after the start of a pod in which its cpu usage counts only if it was measured while the
/// pod was ready.
pub(super) const CPU_INITIALIZATION: Duration = Duration::from_secs(300);
/// Time after the start of a pod in which an unready pod is assumed to have never been ready.
pub(super) const INITIAL_READINESS: Duration = Duration::from_secs(30);

/// The measured quantity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Resource {
    /// Millicores.
    Cpu,
    /// Bytes. Kubernetes counts in thousandths, which would cancel out again.
    Memory,
    /// Thousandths of a metric reported for each pod. Stored in place of memory.
    Reported,
}

impl Resource {
    pub(super) fn parse(name: &str) -> Option<Self> {
        match name {
            "cpu" => Some(Resource::Cpu),
            "memory" => Some(Resource::Memory),
            _ => None,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Resource::Cpu => "cpu",
            Resource::Memory => "memory",
            Resource::Reported => "a reported metric",
        }
    }
}

/// Relative deviation from the target, down and up, within which nothing is scaled.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Tolerances {
    pub(super) down: f64,
    pub(super) up: f64,
}

impl Tolerances {
    /// Kubernetes' default.
    pub(super) const DEFAULT: Tolerances = Tolerances { down: 0.1, up: 0.1 };

    pub(super) fn covers(&self, ratio: f64) -> bool {
        (1.0 - self.down..=1.0 + self.up).contains(&ratio)
    }
}

/// Input of the calculation.
#[derive(Clone, Copy, Debug)]
pub(super) struct MetricQuery<'a> {
    pub(super) current: i32,
    pub(super) resource: Resource,
    /// Name of one container; `None`: the sum of all.
    pub(super) container: Option<&'a str>,
    pub(super) tolerances: Tolerances,
    pub(super) pods: &'a [&'a Pod],
    /// Metrics by pod, in the same order.
    pub(super) metrics: &'a [Option<&'a PodMetrics>],
    pub(super) now: Time,
}

/// Result of the calculation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MetricResult {
    pub(super) replicas: i32,
    /// Usage in percent of the requests; 0 if not calculated.
    pub(super) utilization: i32,
    /// Average per pod.
    pub(super) average: i64,
    /// Time of the measurement.
    pub(super) at: Time,
}

/// Pods by the state of their metrics, as indexes into the list.
#[derive(Default)]
struct Groups {
    /// With their usage.
    measured: Vec<(usize, i64)>,
    ready: usize,
    unready: Vec<usize>,
    missing: Vec<usize>,
    at: Time,
}

fn mean(measured: &[(usize, i64)]) -> i64 {
    let used: i64 = measured.iter().map(|(_, used)| used).sum();
    used / i64::try_from(measured.len().max(1)).unwrap_or(i64::MAX)
}

impl MetricQuery<'_> {
    /// Returns the replicas for a target utilization in percent of the requests.
    pub(super) fn by_utilization(&self, target: i32) -> Result<MetricResult, String> {
        let mut groups = self.groups()?;
        let requests = self.requests()?;
        let ratio = |measured: &[(usize, i64)]| {
            let used: i64 = measured.iter().map(|(_, used)| used).sum();
            let requested: i64 = measured.iter().map(|(at, _)| requests[*at]).sum();
            let utilization = if requested > 0 { used.saturating_mul(100) / requested } else { 0 };
            (utilization as f64 / f64::from(target.max(1)), utilization, mean(measured), requested)
        };
        let (usage_ratio, utilization, average, requested) = ratio(&groups.measured);
        if requested == 0 {
            return Err("no metrics returned matched known pods".to_owned());
        }
        let result = |replicas| MetricResult {
            replicas,
            utilization: i32::try_from(utilization).unwrap_or(i32::MAX),
            average,
            at: groups.at,
        };
        if let Some(replicas) = self.replicas_if_measured(usage_ratio, &groups) {
            return Ok(result(replicas));
        }
        let at = result(0);
        if usage_ratio < 1.0 {
            // Pods without metrics are assumed to use all of their requests, so that missing
            // metrics never cause a scale-down.
            let percent = i64::from(target.max(100));
            for at in std::mem::take(&mut groups.missing) {
                groups.measured.push((at, requests[at].saturating_mul(percent) / 100));
            }
        }
        let replicas = self.replicas_with_assumptions(usage_ratio, groups, |measured| ratio(measured).0);
        Ok(MetricResult { replicas, ..at })
    }

    /// Returns the replicas for a target average per pod.
    pub(super) fn by_average(&self, target: i64) -> Result<MetricResult, String> {
        let mut groups = self.groups()?;
        let ratio = |measured: &[(usize, i64)]| {
            let average = mean(measured);
            (average as f64 / target.max(1) as f64, average)
        };
        let (usage_ratio, average) = ratio(&groups.measured);
        let at = groups.at;
        let result = |replicas| MetricResult { replicas, utilization: 0, average, at };
        if let Some(replicas) = self.replicas_if_measured(usage_ratio, &groups) {
            return Ok(result(replicas));
        }
        if usage_ratio < 1.0 {
            for at in std::mem::take(&mut groups.missing) {
                groups.measured.push((at, target));
            }
        }
        Ok(result(self.replicas_with_assumptions(usage_ratio, groups, |measured| ratio(measured).0)))
    }

    /// Returns the result if every relevant pod is measured.
    fn replicas_if_measured(&self, ratio: f64, groups: &Groups) -> Option<i32> {
        let unready_counts = !groups.unready.is_empty() && ratio > 1.0;
        if unready_counts || !groups.missing.is_empty() {
            return None;
        }
        Some(if self.tolerances.covers(ratio) { self.current } else { ceil(ratio * groups.ready as f64) })
    }

    /// Returns the result with assumed values for missing metrics. These never reverse the
    /// direction given by the measured pods.
    fn replicas_with_assumptions(
        &self,
        ratio: f64,
        mut groups: Groups,
        ratio_of: impl Fn(&[(usize, i64)]) -> f64,
    ) -> i32 {
        if ratio > 1.0 {
            let unknown = groups.missing.iter().chain(&groups.unready);
            groups.measured.extend(unknown.map(|at| (*at, 0)));
        }
        let new = ratio_of(&groups.measured);
        if self.tolerances.covers(new) || ratio < 1.0 && new > 1.0 || ratio > 1.0 && new < 1.0 {
            return self.current;
        }
        let replicas = ceil(new * groups.measured.len() as f64);
        if new < 1.0 && replicas > self.current || new > 1.0 && replicas < self.current {
            return self.current;
        }
        replicas
    }

    fn groups(&self) -> Result<Groups, String> {
        let mut groups = Groups::default();
        for (at, pod) in self.pods.iter().enumerate() {
            if pod.metadata.is_deleting() || pod.status.phase == PodPhase::Failed {
                continue;
            }
            if pod.status.phase == PodPhase::Pending {
                groups.unready.push(at);
                continue;
            }
            let known = self.metrics.get(at).copied().flatten();
            let Some((metrics, used)) = known.and_then(|m| Some((m, self.usage(m)?))) else {
                groups.missing.push(at);
                continue;
            };
            groups.at = groups.at.max(metrics.at);
            if self.resource == Resource::Cpu && self.is_initializing(pod, metrics) {
                groups.unready.push(at);
                continue;
            }
            groups.ready += 1;
            groups.measured.push((at, used));
        }
        if groups.measured.is_empty() {
            return Err("did not receive metrics for targeted pods (pods might be unready)".to_owned());
        }
        Ok(groups)
    }

    /// Returns whether the cpu usage of a pod is not representative yet.
    fn is_initializing(&self, pod: &Pod, metrics: &PodMetrics) -> bool {
        let ready = meta::condition(&pod.status.conditions, "Ready");
        let (Some(ready), Some(start)) = (ready, pod.status.start_time) else { return true };
        let since = ready.last_transition_time.unwrap_or_default();
        if start.after(CPU_INITIALIZATION) > self.now {
            !ready.is_true() || metrics.at < since.after(metrics.window)
        } else {
            !Condition::is_true(ready) && start.after(INITIAL_READINESS) > since
        }
    }

    /// Returns the usage of a pod; `None`: unknown.
    fn usage(&self, metrics: &PodMetrics) -> Option<i64> {
        let mut sum = None;
        for (name, cpu, memory) in &metrics.containers {
            if self.container.is_none_or(|wanted| wanted == name.as_str()) {
                let used = match self.resource {
                    Resource::Cpu => *cpu,
                    Resource::Memory | Resource::Reported => (*memory)?,
                };
                sum = Some(sum.unwrap_or(0_i64).saturating_add(used));
            }
        }
        sum
    }

    /// Returns the requests of each pod.
    fn requests(&self) -> Result<Vec<i64>, String> {
        let name = self.resource.name();
        let mut all = Vec::with_capacity(self.pods.len());
        for pod in self.pods {
            let sidecars = pod.spec.init_containers.iter().filter(|c| c.restart_policy.as_deref() == Some("Always"));
            let mut sum = 0_i64;
            for container in pod.spec.containers.iter().chain(sidecars) {
                if self.container.is_some_and(|wanted| wanted != container.name) {
                    continue;
                }
                let missing = || {
                    format!(
                        "missing request for {name} in container {} of Pod {}: set spec.containers[*].resources.requests",
                        container.name, pod.metadata.name
                    )
                };
                sum = sum.saturating_add(self.request(container).ok_or_else(missing)?);
            }
            all.push(sum);
        }
        Ok(all)
    }

    fn request(&self, container: &Container) -> Option<i64> {
        let requests = &container.resources.requests;
        let quantity = requests.get(self.resource.name())?;
        Some(match self.resource {
            Resource::Cpu => quantity.milli(),
            Resource::Memory | Resource::Reported => quantity.value(),
        })
    }
}

pub(super) fn ceil(value: f64) -> i32 {
    // Float conversion with `as` saturates at the limits of the type.
    value.ceil() as i32
}
