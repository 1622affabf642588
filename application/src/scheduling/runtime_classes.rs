//! Runtime classes, and the runtime of pods that name none.

use crate::network::attachment::SIMULATED;
use crate::network::policy::Policies;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use steersman_domain::{Node, Pod, RuntimeClass, Str};

/// Returns whether a node leaves its runtimes open, as those that simulators make through the API do. An agent that
/// lists none has none.
pub(super) fn implies_default_runtime(node: &Node) -> bool {
    let status = &node.status;
    status.runtime_handlers.is_empty() && !status.node_info.container_runtime_version.starts_with("steersman://")
}

/// The runtime classes of a cluster and the default runtime.
#[derive(Clone, Debug, Default)]
pub struct RuntimeClasses {
    classes: BTreeMap<Str, Arc<RuntimeClass>>,
    default_runtime: Str,
    /// The NetworkPolicies. They need no version: each pod is checked anew.
    pub(super) policies: Policies,
    pub(super) routed_nodes: BTreeSet<Str>,
    /// Incremented by each change; invalidates results that were computed from an older state.
    version: u64,
}

impl RuntimeClasses {
    /// Creates an empty list. `default_runtime` is the runtime of pods without `runtimeClassName`.
    pub(super) fn new(default_runtime: &str) -> Self {
        RuntimeClasses { default_runtime: default_runtime.into(), version: 1, ..RuntimeClasses::default() }
    }

    /// Returns the RuntimeClass of a pod, if it exists.
    pub(super) fn class(&self, pod: &Pod) -> Option<&RuntimeClass> {
        self.classes.get(&pod.spec.runtime_class_name).map(|c| &**c)
    }

    /// Returns the runtime handler of a pod: that of its RuntimeClass, else `runtimeClassName`
    /// itself, else the default.
    pub(super) fn handler<'a>(&'a self, pod: &'a Pod) -> &'a str {
        match self.class(pod) {
            Some(class) if !class.handler.is_empty() => &class.handler,
            _ if !pod.spec.runtime_class_name.is_empty() => &pod.spec.runtime_class_name,
            _ => &self.default_runtime,
        }
    }

    /// Returns whether a pod has the default runtime.
    pub(super) fn is_default(&self, pod: &Pod) -> bool {
        self.handler(pod) == self.default_runtime.as_str()
    }

    /// Returns whether NetworkPolicies restrict the nodes of a pod.
    pub(super) fn isolates(&self, pod: &Pod) -> bool {
        !self.routed_nodes.is_empty() && self.policies.selects(pod) && self.handler(pod) != SIMULATED
    }

    /// Adds or updates a RuntimeClass.
    pub(super) fn put(&mut self, class: Arc<RuntimeClass>) {
        self.classes.insert(class.metadata.name.clone(), class);
        self.version += 1;
    }

    /// Removes a RuntimeClass. Returns whether it existed.
    pub(super) fn remove(&mut self, name: &str) -> bool {
        self.version += 1;
        self.classes.remove(name).is_some()
    }

    /// Removes all runtime classes.
    pub(super) fn clear(&mut self) {
        self.classes.clear();
        self.routed_nodes.clear();
        self.version += 1;
    }

    /// Returns a counter that changes with every class.
    pub(super) fn version(&self) -> u64 {
        self.version
    }
}
