//! New limits for the cgroups of a running container.

use super::{Group, pod_group, settings};
use crate::process::cgroup::Cgroups;
use std::{fs, io};
use steersman_domain::ports::Limits;

impl Group {
    /// Sets other limits. The processes join a version 1 hierarchy that only a new limit needs.
    pub(in crate::process) fn resize(
        &mut self,
        cgroups: &Cgroups,
        pod: &str,
        name: &str,
        limits: &Limits,
    ) -> io::Result<()> {
        for hierarchy in &cgroups.hierarchies {
            let of =
                |controller| settings(controller, hierarchy.unified, limits).into_iter().map(move |s| (controller, s));
            let wanted: Vec<_> = hierarchy.controllers.iter().copied().flat_map(of).collect();
            if wanted.is_empty() {
                continue;
            }
            let dir = pod_group(hierarchy, pod).join(name);
            let is_new = !self.dirs.iter().any(|(joined, _)| *joined == dir);
            let members = self.members();
            if !hierarchy.unified {
                // The limit with swap is never the lower one, so it rises first and sinks last.
                let _lower = fs::write(dir.join("memory.memsw.limit_in_bytes"), limits.memory_limit_bytes.to_string());
            }
            let joined = self.dirs.len();
            let outcome = self.add(hierarchy, pod, name, &wanted);
            self.dirs.truncate(joined + usize::from(is_new && outcome.is_ok()));
            outcome?;
            if is_new {
                // Without this, only later allocations count. Newer kernels do not have it.
                let _optional = fs::write(dir.join("memory.move_charge_at_immigrate"), "3");
                // The second pass finds the processes that were forked during the first.
                for pid in members.into_iter().chain(std::iter::once_with(|| self.members()).flatten()) {
                    let _ended = fs::write(dir.join("cgroup.procs"), pid.to_string());
                }
            }
        }
        Ok(())
    }
}
