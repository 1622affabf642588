//! Scaling of a Deployment, also during a rollout or while paused: every active ReplicaSet is
//! scaled proportionally. This keeps the share of a new version that is only partly rolled out.

use super::Rollout;
use super::revision::{DESIRED_REPLICAS, MAX_REPLICAS, count};
use crate::rollout::bounds;
use std::cmp::Reverse;

impl Rollout<'_> {
    /// Returns whether the desired number of replicas has changed since the ReplicaSets were last
    /// scaled.
    pub(super) fn is_scaling(&self) -> bool {
        let active = self.active();
        let is_outdated = |at: &usize| {
            count(&self.sets[*at].desired.metadata, DESIRED_REPLICAS)
                .is_some_and(|desired| desired != self.deployment.replicas())
        };
        // With `Recreate`, two active ReplicaSets are temporary: the rollout scales one of them to
        // 0.
        let undecided = !bounds::is_rolling(&self.deployment) && active.len() > 1;
        !undecided && active.iter().any(is_outdated)
    }

    fn active(&self) -> Vec<usize> {
        (0..self.sets.len()).filter(|&at| self.sets[at].is_active()).collect()
    }

    /// Scales to the desired number without changing the share of each template.
    pub(super) fn scale(&mut self) {
        let wanted = self.deployment.replicas();
        let active = self.active();
        let only = match active.as_slice() {
            [] => self.new.or_else(|| self.sets.len().checked_sub(1)),
            [one] => Some(*one),
            _ => None,
        };
        if let Some(at) = only {
            self.scale_to(at, wanted);
        } else if self.new.is_some_and(|new| self.is_saturated(new)) {
            for at in self.old() {
                if self.sets[at].is_active() {
                    self.scale_to(at, 0);
                }
            }
        } else if bounds::is_rolling(&self.deployment) {
            self.scale_in_proportion(active);
        }
    }

    /// Returns whether the new ReplicaSet has all pods, and they are available.
    fn is_saturated(&self, new: usize) -> bool {
        let set = &self.sets[new].desired;
        let wanted = self.deployment.replicas();
        set.replicas() == wanted
            && count(&set.metadata, DESIRED_REPLICAS) == Some(wanted)
            && set.status.available_replicas == wanted
    }

    fn scale_in_proportion(&mut self, mut active: Vec<usize>) {
        let wanted = self.deployment.replicas();
        let allowed = if wanted > 0 { bounds::max_total(&self.deployment) } else { 0 };
        let to_add = allowed.saturating_sub(self.total());
        // Largest first; among equals the newest when scaling up, the oldest when scaling down.
        active.sort_by_key(|&at| {
            let age = i64::try_from(at).unwrap_or(i64::MAX);
            (Reverse(self.sets[at].replicas()), if to_add > 0 { -age } else { age })
        });
        let mut added = 0;
        let mut sizes = Vec::new();
        for &at in &active {
            let share = if to_add == added { 0 } else { self.share(at, to_add - added, to_add > 0) };
            added += share;
            sizes.push(self.sets[at].replicas() + share);
        }
        if let Some(first) = sizes.first_mut() {
            *first = (*first + to_add - added).max(0);
        }
        for (at, size) in active.into_iter().zip(sizes) {
            self.scale_to(at, size);
        }
    }

    /// Returns the share of a ReplicaSet in the remaining pods to add or (negative) remove.
    fn share(&self, at: usize, left: i32, is_growing: bool) -> i32 {
        let fraction = self.fraction(at);
        if is_growing { fraction.min(left) } else { fraction.max(left) }
    }

    /// Returns the change that keeps the proportion of a ReplicaSet.
    fn fraction(&self, at: usize) -> i32 {
        let set = &self.sets[at];
        let current = set.replicas();
        if self.deployment.replicas() == 0 {
            return -current;
        }
        let before =
            count(&set.desired.metadata, MAX_REPLICAS).filter(|&n| n > 0).unwrap_or(self.deployment.status.replicas);
        if before <= 0 {
            return 0;
        }
        let before = i64::from(before);
        let product = i64::from(current).saturating_mul(i64::from(bounds::max_total(&self.deployment)));
        // Rounded to the nearest integer, halves up.
        let size = product.saturating_mul(2).saturating_add(before) / before.saturating_mul(2);
        i32::try_from(size).unwrap_or(i32::MAX).saturating_sub(current)
    }
}
