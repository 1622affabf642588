//! Rollout strategies: gradually within the limits, or all at once after the old pods are gone.

use super::Rollout;
use crate::controllers::workloads::awaited_jobs::Record;
use crate::rollout::bounds;
use steersman_domain::Pod;

impl Rollout<'_> {
    /// Performs one step of a rolling update: scales the new ReplicaSet up as far as the surge
    /// allows. Otherwise scales the old ones down as far as availability allows, unhealthy pods
    /// first.
    pub(super) fn roll(&mut self) {
        if let Some(new) = self.ensure_new() {
            let scaled = self.scale_up_new(new) || self.scale_down_old(new);
            if !scaled && self.is_complete(&self.compute_status()) {
                self.clean_up();
            }
        }
        self.sync_rollout_status();
    }

    /// Replaces all pods at once, after every old pod has terminated.
    pub(super) fn recreate(&mut self) {
        self.sync_new();
        let job = self.holding_job();
        let mut scaled = false;
        for at in self.old() {
            let stays = job.is_some() && self.has_run(at);
            scaled |= self.sets[at].is_active() && !stays && self.scale_to(at, 0);
        }
        if let Some(job) = job
            && self.has_active_old_set()
        {
            // Without a ReplicaSet for the new template, `rollout undo` would go back past the revision that serves.
            self.ensure_new();
            self.explain(format!("keeping the old pods until job/{job} is complete"));
            return self.sync_rollout_status();
        }
        if scaled || self.old_pods_run() {
            self.explain("waiting for the old pods to terminate".into());
            return self.sync_rollout_status();
        }
        if let Some(new) = self.ensure_new() {
            let scaled = self.sets[new].replicas() != self.deployment.replicas()
                && self.scale_to(new, self.deployment.replicas());
            if !scaled && self.is_complete(&self.compute_status()) {
                self.clean_up();
            }
        }
        self.sync_rollout_status();
    }

    /// Returns the Job for which the pods of the current template would wait.
    fn holding_job(&self) -> Option<String> {
        let record = self.new.map(|at| Record::of(&self.sets[at].desired.metadata)).unwrap_or_default();
        record.holding_job(&self.key.namespace, &self.deployment.spec.template, self.snapshot).map(str::to_owned)
    }

    /// Returns whether the pods of a ReplicaSet have got past their own Jobs.
    fn has_run(&self, at: usize) -> bool {
        let set = &self.sets[at].desired;
        set.status.ready_replicas > 0 || Record::of(&set.metadata).has_all_jobs(&set.spec.template.metadata)
    }

    fn has_active_old_set(&self) -> bool {
        self.old().into_iter().any(|at| self.sets[at].is_active())
    }

    fn old_pods_run(&self) -> bool {
        self.old().into_iter().any(|at| {
            let set = &self.sets[at].desired;
            set.status.replicas.0 > 0
                || self.snapshot.controlled::<Pod>(&set.metadata.uid).any(|pod| !pod.is_terminal())
        })
    }

    /// Returns the replicas that the new ReplicaSet may have now.
    pub(super) fn new_replicas(&self, new: usize) -> i32 {
        let current = self.sets[new].replicas();
        let wanted = self.deployment.replicas();
        if !bounds::is_rolling(&self.deployment) {
            return if self.has_active_old_set() { current } else { wanted };
        }
        if current >= wanted || self.unobserved(Some(new)).is_some() {
            return current;
        }
        let headroom = bounds::max_total(&self.deployment).saturating_sub(self.surge_total());
        if headroom <= 0 { current } else { current.saturating_add(headroom.min(wanted.saturating_sub(current))) }
    }

    fn scale_up_new(&mut self, new: usize) -> bool {
        let current = self.sets[new].replicas();
        let wanted = self.deployment.replicas();
        let goal = match current.cmp(&wanted) {
            std::cmp::Ordering::Equal => return false,
            std::cmp::Ordering::Greater => wanted,
            std::cmp::Ordering::Less => self.new_replicas(new),
        };
        goal != current && self.scale_to(new, goal)
    }

    fn scale_down_old(&mut self, new: usize) -> bool {
        let old = self.old();
        if old.iter().all(|&at| !self.sets[at].is_active()) {
            return false;
        }
        if let Some(set) = self.unobserved(None) {
            let reason =
                format!("waiting for the controller of {} to observe its latest generation", set.desired.metadata.name);
            self.explain(reason);
            return false;
        }
        let min = self.deployment.replicas() - bounds::max_unavailable(&self.deployment);
        let new_unavailable = self.sets[new].replicas() - self.sets[new].available();
        let headroom = self.total().saturating_sub(min).saturating_sub(new_unavailable);
        if headroom <= 0 {
            self.explain(format!("waiting for more available pods of the new template: at least {min} required"));
            return false;
        }
        let cleaned = self.drop_unhealthy(&old, headroom);
        let available = self.sets.iter().map(super::Set::available).fold(0, i32::saturating_add);
        // The desired replicas limit scaling down too, because a status may lag behind an earlier
        // step.
        let spare = (available - min).min(headroom - cleaned);
        let mut left = spare.max(0);
        for at in old {
            let current = self.sets[at].replicas();
            let down = current.min(left);
            if down > 0 && self.scale_to(at, current - down) {
                left -= down;
            }
        }
        cleaned > 0 || left < spare
    }

    /// Scales down unavailable pods of the old ReplicaSets, at most `headroom`. Returns their number.
    fn drop_unhealthy(&mut self, old: &[usize], headroom: i32) -> i32 {
        let mut cleaned = 0;
        for &at in old {
            let current = self.sets[at].replicas();
            let down = (current - self.sets[at].available()).min(headroom - cleaned);
            if down > 0 && self.scale_to(at, current - down) {
                cleaned += down;
            }
        }
        cleaned
    }
}
