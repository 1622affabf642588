//! Input of scheduling besides nodes and pods.

use super::demand::Demand;
use super::index::demands::FilterSelection;
use super::profile::Profile;
use super::runtime_classes::RuntimeClasses;
use crate::network::policy::{Policies, should_be_routed};
use std::ops::Deref;
use std::sync::Arc;
use steersman_domain::{Kind, Node, Object, Pod, RuntimeClass, Str};

/// Scheduler profiles, runtime classes and defaults.
#[derive(Clone, Debug, Default)]
pub struct SchedulingContext {
    profiles: Vec<Profile>,
    runtimes: RuntimeClasses,
}

/// Functions that need no profiles take the runtime classes of a context alone.
impl Deref for SchedulingContext {
    type Target = RuntimeClasses;

    fn deref(&self) -> &RuntimeClasses {
        &self.runtimes
    }
}

impl SchedulingContext {
    /// Creates a context. `default_runtime` is the runtime of pods without `runtimeClassName`.
    pub fn new(profiles: Vec<Profile>, default_runtime: &str) -> Self {
        SchedulingContext { profiles, runtimes: RuntimeClasses::new(default_runtime) }
    }

    /// Returns the profile of a pod; `None`: the pod belongs to another scheduler.
    pub fn profile(&self, pod: &Pod) -> Option<&Profile> {
        self.profiles.iter().find(|p| p.name == pod.scheduler_name())
    }

    /// Returns what the profile of a demand's pods has to check for them; `None`: they belong to
    /// another scheduler.
    pub(super) fn select(&self, demand: &Demand) -> Option<FilterSelection> {
        let profile = self.profiles.iter().position(|p| p.name == demand.pod.scheduler_name())?;
        Some(self.profiles[profile].select(profile, demand))
    }

    /// Returns the profile at an index.
    pub(super) fn profile_at(&self, index: usize) -> Option<&Profile> {
        self.profiles.get(index)
    }

    /// Returns the RuntimeClass of a pod, if it exists.
    pub fn class(&self, pod: &Pod) -> Option<&RuntimeClass> {
        self.runtimes.class(pod)
    }

    /// Returns the runtime handler of a pod: that of its RuntimeClass, else `runtimeClassName`
    /// itself, else the default.
    pub fn handler<'a>(&'a self, pod: &'a Pod) -> &'a str {
        self.runtimes.handler(pod)
    }

    /// Adds or updates a RuntimeClass.
    pub fn put_class(&mut self, class: Arc<RuntimeClass>) {
        self.runtimes.put(class);
    }

    /// Removes a RuntimeClass. Returns whether it existed.
    pub fn remove_class(&mut self, name: &str) -> bool {
        self.runtimes.remove(name)
    }

    /// Records a NetworkPolicy or its deletion. Returns whether the object is one.
    pub fn apply_policy(&mut self, object: &Object, exists: bool) -> bool {
        object.kind() == Kind::Dynamic && self.runtimes.policies.apply(object, exists).is_some()
    }

    /// Records a node, or with `None` its deletion. Policies restrict scheduling only while some node is, or
    /// should be, routed. Otherwise the cluster has chosen to do without them. Returns whether that has changed.
    pub fn apply_node(&mut self, name: &Str, node: Option<&Node>) -> bool {
        let routed = &mut self.runtimes.routed_nodes;
        let had_none = routed.is_empty();
        match node.is_some_and(should_be_routed) {
            true => routed.insert(name.clone()),
            false => routed.remove(name),
        };
        had_none != routed.is_empty()
    }

    /// Replaces all NetworkPolicies.
    pub fn set_policies<'a>(&mut self, policies: impl IntoIterator<Item = &'a Object>) {
        self.runtimes.policies = Policies::from_iter(policies);
    }

    /// Removes all runtime classes.
    pub fn clear_classes(&mut self) {
        self.runtimes.clear();
    }
}
