//! The limits of the whole pod, and new limits for a running container.
//!
//! The agent sends the limits of the pod with each start and each resize. The cgroup of the pod never gets less than
//! its running containers have together: they are resized one after another, and version 1 refuses a CPU quota that is
//! below that of a child. The exception is a pod that declares its own limits, which cannot be resized.

use super::state::Shim;
use crate::process::config::UsageSource;
use crate::process::wire::Failure;
use crate::process::{cgroup, usage};
use std::io;
use steersman_domain::ports::Limits;

/// Returns the limits for the cgroup of a pod with these containers. A resource that the pod does not limit stays
/// unlimited.
fn covering(pod: Limits, containers: &[Limits]) -> Limits {
    let total = |of: fn(&Limits) -> i64| containers.iter().map(of).fold(0, i64::saturating_add);
    let limit = |of: fn(&Limits) -> i64| if of(&pod) > 0 { of(&pod).max(total(of)) } else { 0 };
    Limits {
        cpu_request_milli: pod.cpu_request_milli.max(total(|limits| limits.cpu_request_milli)),
        cpu_limit_milli: limit(|limits| limits.cpu_limit_milli),
        memory_limit_bytes: limit(|limits| limits.memory_limit_bytes),
        pids_limit: 0,
    }
}

/// Refuses a memory limit that would get processes killed at once. `owner` is `container` or `pod`.
fn check_usage(owner: &str, limit: i64, used: Option<u64>) -> Result<(), Failure> {
    if limit > 0 && used.is_some_and(|used| used >= limit.unsigned_abs()) {
        return Err(below_usage(owner, limit));
    }
    Ok(())
}

fn below_usage(owner: &str, limit: i64) -> Failure {
    Failure::Unavailable(format!("the memory limit of {limit} bytes is below the {owner}'s current usage"))
}

fn failed(error: io::Error) -> Failure {
    Failure::Unavailable(format!("control group: {error}"))
}

impl Shim {
    /// Brings the cgroups of the pod up to date. `coming` are the limits that a container is about to get.
    pub(super) fn limit_pod(&mut self, coming: Option<Limits>) -> Result<(), Failure> {
        let running = self.containers.values().filter_map(|container| container.running.as_ref());
        let containers: Vec<Limits> = running.map(|running| running.launch.limits).chain(coming).collect();
        let limits = if self.has_fixed_pod_limits { self.pod_limits } else { covering(self.pod_limits, &containers) };
        if self.enforced_limits == Some(limits) {
            return Ok(());
        }
        self.check_pod_usage(limits.memory_limit_bytes)?;
        // After a failure, the next call writes all of them again.
        self.enforced_limits = None;
        match cgroup::limit_pod(&self.sandbox.cgroups, self.sandbox.spec.uid.as_str(), &limits) {
            // The statistics of a cgroup lag behind its usage, and cgroups v1 then refuse the limit themselves.
            Err(error) if error.kind() == io::ErrorKind::ResourceBusy && limits.memory_limit_bytes > 0 => {
                return Err(below_usage("pod", limits.memory_limit_bytes));
            }
            written => written.map_err(failed)?,
        }
        self.enforced_limits = Some(limits);
        Ok(())
    }

    /// Refuses to lower the memory limit of the pod below its usage. Cached files do not count: those of an ended
    /// container stay in the working set until a limit drops them, and would keep its successor from ever starting.
    fn check_pod_usage(&self, limit: i64) -> Result<(), Failure> {
        let enforced = self.enforced_limits.map_or(0, |limits| limits.memory_limit_bytes);
        if limit == 0 || (1..=limit).contains(&enforced) {
            return Ok(());
        }
        check_usage(
            "pod",
            limit,
            usage::pod_memory_without_cache(&self.sandbox.cgroups, self.sandbox.spec.uid.as_str()),
        )
    }

    /// Sets the limits of a container for CPU and memory, and those of its pod.
    pub(super) fn resize(&mut self, name: &str, limits: Limits, pod_limits: Option<Limits>) -> Result<(), Failure> {
        let container = self.containers.get(name).and_then(|c| Some((&c.state, c.running.as_ref()?)));
        let (state, running) = container.ok_or_else(|| Failure::NotFound(format!("container {name}")))?;
        let limits = Limits { pids_limit: running.launch.limits.pids_limit, ..limits };
        if limits.memory_limit_bytes != running.launch.limits.memory_limit_bytes {
            let pod = self.sandbox.spec.uid.as_str();
            let group = format!("{name}-{}", state.attempt);
            let used = usage::measure(&self.sandbox.cgroups, pod, &group, state.pid, UsageSource::Auto);
            check_usage("container", limits.memory_limit_bytes, used.map(|(_, memory)| memory))?;
        }
        if let Some(pod_limits) = pod_limits {
            self.check_pod_usage(pod_limits.memory_limit_bytes)?;
            self.pod_limits = pod_limits;
        }
        // While the container changes, the pod has room for both its old and its new limits.
        let resized = self.limit_pod(Some(limits)).and_then(|()| self.limit_container(name, limits));
        let settled = self.limit_pod(None);
        resized.and(settled)
    }

    fn limit_container(&mut self, name: &str, limits: Limits) -> Result<(), Failure> {
        let running = self.containers.get_mut(name).and_then(|container| container.running.as_mut());
        let running = running.ok_or_else(|| Failure::NotFound(format!("container {name}")))?;
        running.group.set_limits(&limits).map_err(failed)?;
        running.launch.limits = limits;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits(cpu: i64, memory: i64) -> Limits {
        Limits { cpu_request_milli: cpu, cpu_limit_milli: cpu, memory_limit_bytes: memory, pids_limit: 0 }
    }

    #[test]
    fn a_pod_has_at_least_the_limits_of_its_running_containers() {
        assert_eq!(covering(limits(500, 64), &[limits(100, 16), limits(0, 0)]), limits(500, 64));
        assert_eq!(covering(limits(500, 64), &[limits(400, 16), limits(200, 16)]), limits(600, 64));
        let unlimited = Limits { cpu_request_milli: 100, ..Limits::default() };
        assert_eq!(covering(Limits::default(), &[limits(100, 16)]), unlimited);
    }
}
