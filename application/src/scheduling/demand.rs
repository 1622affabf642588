//! Scheduling requirements of pods.

use super::free_resources::FreeResources;
use super::gpus::GpuRequest;
use super::runtime_classes::RuntimeClasses;
use super::terms::Terms;
use super::weight::Weight;
use std::sync::Arc;
use steersman_domain::ledger::{self, Resources};
use steersman_domain::selector::Selector;
use steersman_domain::{Pod, Shared, Str, Toleration};

/// Resources that a pod occupies on its node, computed once for all equal pods.
#[derive(Clone, Debug, Default)]
pub struct Load {
    /// Resource requests.
    pub request: Resources,
    /// Requests as scores count them.
    pub weight: Weight,
    /// Host ports in the format of the node ledger.
    pub host_ports: Vec<Str>,
    /// Pod priority.
    pub priority: i32,
    /// True if the pod uses persistent volume claims.
    pub has_claims: bool,
}

impl Load {
    /// Computes the resources of a pod.
    pub fn of(pod: &Pod) -> Self {
        let request = pod.requests();
        Load {
            weight: Weight::of(pod, &request),
            request,
            host_ports: ledger::host_port_keys(pod),
            priority: pod.priority(),
            has_claims: pod.claims().next().is_some(),
        }
    }
}

/// Scheduling requirements of a pod, computed once for all nodes and all equal pods.
#[derive(Clone, Debug)]
pub struct Demand {
    /// One of the equal pods; their names and labels may differ.
    pub pod: Arc<Pod>,
    /// Resources that it occupies on a node.
    pub load: Arc<Load>,
    /// Runtime handler.
    pub handler: Str,
    /// Node selector of the pod, combined with that of its RuntimeClass.
    pub selector: Selector,
    /// Tolerations of the pod and of its RuntimeClass.
    pub tolerations: Vec<Shared<Toleration>>,
    /// Rules about other pods.
    pub terms: Terms,
    /// Nodes that the required affinity names; `None`: it names none.
    pub pinned: Option<Vec<Str>>,
    pub(super) need: FreeResources,
    pub(super) gpus: GpuRequest,
    /// True if it requests resources that the node order does not track.
    pub(super) needs_untracked: bool,
    /// True for a pod that a NetworkPolicy selects.
    pub(super) is_isolated: bool,
    pub(super) has_default_runtime: bool,
}

impl Demand {
    /// Computes the requirements of a pod.
    pub fn new(pod: &Arc<Pod>, runtimes: &RuntimeClasses) -> Self {
        let class = runtimes.class(pod).and_then(|c| c.scheduling.as_ref());
        let mut selector = Selector::from_map(&pod.spec.node_selector);
        selector.0.extend(class.into_iter().flat_map(|s| Selector::from_map(&s.node_selector).0));
        let extra = class.into_iter().flat_map(|s| s.tolerations.iter().cloned().map(Shared::new));
        let load = Arc::new(Load::of(pod));
        Demand {
            need: need(&load.request),
            gpus: GpuRequest::of(&load.request),
            needs_untracked: load.request.storage_bytes > 0 || !load.request.extended.is_empty(),
            is_isolated: runtimes.isolates(pod),
            has_default_runtime: runtimes.is_default(pod),
            load,
            handler: runtimes.handler(pod).into(),
            selector,
            tolerations: pod.spec.tolerations.iter().cloned().chain(extra).collect(),
            terms: Terms::of(pod),
            pinned: pinned(pod),
            pod: pod.clone(),
        }
    }

    /// Returns the resource requests.
    pub fn request(&self) -> &Resources {
        &self.load.request
    }
}

/// A request of 0 always fits.
fn need(request: &Resources) -> FreeResources {
    let some = |amount: i64| if amount > 0 { amount } else { i64::MIN };
    let pods = i32::try_from(request.pods).unwrap_or(i32::MAX);
    FreeResources { cpu: some(request.cpu_milli), memory: some(request.memory_bytes), pods }
}

/// Returns the nodes that required node affinity names, if every term names some, as for pods of a
/// DaemonSet.
fn pinned(pod: &Pod) -> Option<Vec<Str>> {
    let required = pod.spec.affinity.as_ref()?.node_affinity.as_ref()?.required.as_ref()?;
    let mut names = Vec::new();
    for term in &required.node_selector_terms {
        let field = term.match_fields.iter().find(|r| r.key == "metadata.name" && r.operator == "In")?;
        names.extend(field.values.iter().cloned());
    }
    names.sort();
    names.dedup();
    (!names.is_empty()).then_some(names)
}
