//! Changes the limits of a running container.

use super::state::Shim;
use crate::process::config::UsageSource;
use crate::process::usage;
use crate::process::wire::Failure;
use steersman_domain::ports::Limits;

impl Shim {
    /// Sets the limits for CPU and memory. A limit that would get the container killed is refused.
    pub(super) fn resize(&mut self, name: &str, limits: Limits) -> Result<(), Failure> {
        let container = self.containers.get_mut(name).and_then(|c| Some((&c.state, c.running.as_mut()?)));
        let (state, running) = container.ok_or_else(|| Failure::NotFound(format!("container {name}")))?;
        let limits = Limits { pids_limit: running.launch.limits.pids_limit, ..limits };
        let cgroups = &self.sandbox.cgroups;
        let pod = self.sandbox.spec.uid.as_str();
        let group = format!("{name}-{}", state.attempt);
        let limit = limits.memory_limit_bytes;
        if limit != running.launch.limits.memory_limit_bytes
            && let Some((_, used)) = usage::measure(cgroups, pod, &group, state.pid, UsageSource::Auto)
            && used >= limit.unsigned_abs()
        {
            return Err(Failure::Unavailable(format!("the memory limit of {limit} bytes is below current usage")));
        }
        let resized = running.group.resize(cgroups, pod, &group, &limits);
        resized.map_err(|error| Failure::Unavailable(format!("control group: {error}")))?;
        running.launch.limits = limits;
        self.raise_weight(0);
        Ok(())
    }
}
