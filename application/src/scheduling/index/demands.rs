//! The cache of demands. Pods of one template share a [`Demand`], found by the identity of their
//! shared parts, so that each result is computed once for all of them.

use super::class::Hint;
use crate::lookup::{FoldHasher, HashIndex};
use crate::sandbox::claims_devices;
use crate::scheduling::demand::Demand;
use crate::scheduling::runtime_classes::RuntimeClasses;
use std::hash::Hasher;
use std::sync::Arc;
use steersman_domain::ports::NodeVerdicts;
use steersman_domain::{Pod, Shared};

/// Maximum number of demands cached between batches. Above it the cache is cleared.
const MAX_DEMANDS: usize = 8192;
/// The same limit for a cluster with few pods. Each demand holds on to a pod, which may be long gone.
const MIN_DEMANDS: usize = 64;

/// Hashes the parts of a pod that define its demand; shared parts by their address.
fn fingerprint(pod: &Pod) -> u64 {
    let mut hasher = FoldHasher::default();
    let spec = &pod.spec;
    let mut at = |address: usize| hasher.write_usize(address);
    spec.containers.iter().chain(&spec.init_containers).for_each(|c| at(address(c)));
    spec.affinity.iter().for_each(|a| at(address(a)));
    spec.topology_spread_constraints.iter().for_each(|c| at(address(c)));
    spec.tolerations.iter().for_each(|t| at(address(t)));
    for text in spec.node_selector.iter().flat_map(|(key, value)| [key, value]) {
        hasher.text(text);
    }
    hasher.text(&spec.runtime_class_name);
    hasher.text(&pod.metadata.namespace);
    hasher.write_u64(u64::from(pod.priority().unsigned_abs()));
    pod.claims().for_each(|(_, claim)| hasher.write(claim.as_bytes()));
    hasher.finish()
}

fn address<T>(part: &Shared<T>) -> usize {
    Shared::as_ptr(part) as usize
}

/// Returns whether two pods have the same demand. Parts that are equal but not shared count as
/// different, which costs time but not correctness.
fn is_same_demand(a: &Pod, b: &Pod) -> bool {
    fn same<T>(a: &[Shared<T>], b: &[Shared<T>]) -> bool {
        a.len() == b.len() && a.iter().zip(b).all(|(a, b)| Shared::ptr_eq(a, b))
    }
    let x = &a.spec;
    let y = &b.spec;
    same(&x.containers, &y.containers)
        && same(&x.init_containers, &y.init_containers)
        && same(x.affinity.as_slice(), y.affinity.as_slice())
        && same(&x.topology_spread_constraints, &y.topology_spread_constraints)
        && same(&x.tolerations, &y.tolerations)
        && x.node_selector == y.node_selector
        && x.runtime_class_name == y.runtime_class_name
        && x.scheduler_name == y.scheduler_name
        && x.overhead == y.overhead
        && a.metadata.namespace == b.metadata.namespace
        && a.priority() == b.priority()
        && a.preempts() == b.preempts()
        && claims_devices(a) == claims_devices(b)
        && a.claims().map(|(_, claim)| claim).eq(b.claims().map(|(_, claim)| claim))
}

/// Filters of a profile that apply to all pods of a demand.
#[derive(Clone, Debug)]
pub(crate) struct FilterSelection {
    /// Index of the profile in the context.
    pub(crate) profile: usize,
    /// Indexes of the filters to run on nodes that are feasible for the class and have enough of
    /// the tracked resources.
    pub(crate) filters: Vec<usize>,
    /// True if the result is independent of other pods, as long as no placed pod has rules about
    /// others.
    pub(crate) ignores_other_pods: bool,
}

/// The reason that no node is feasible for pods of a demand.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    pub(crate) summary: String,
    pub(crate) verdicts: NodeVerdicts,
    /// True if preemption cannot help either.
    pub(crate) is_unresolvable: bool,
    /// Change counter at which the failure was computed.
    pub(crate) at: u64,
}

/// A cached demand and its last failure.
#[derive(Clone, Debug)]
pub(crate) struct DemandEntry {
    /// `None` while a decision on such a pod is made.
    pub(crate) demand: Option<Arc<Demand>>,
    pub(crate) class: Hint,
    /// `None`: not worked out yet, or the pods belong to another scheduler.
    pub(crate) selection: Option<Box<FilterSelection>>,
    /// Valid until a change that could help; equal pods are then rejected without a new search.
    pub(crate) failure: Option<Box<Failure>>,
}

/// Cache of demands.
#[derive(Clone, Debug, Default)]
pub(crate) struct Demands {
    by_hash: HashIndex,
    list: Vec<DemandEntry>,
    /// Index of the demand last found for each mark.
    recent: Vec<u32>,
}

/// Number of marks.
const MARKS: usize = 256;

/// Returns a few bits of the address of the first container. Pods of one template share their
/// containers, so this distinguishes most templates.
fn mark(pod: &Pod) -> u8 {
    let first = pod.spec.containers.first().map_or(0, address) as u64;
    first.wrapping_mul(0x1319_8a2e_0370_7345).to_be_bytes()[0]
}

impl Demands {
    /// Returns the index of each pod's demand; equal pods share one. Indexes are valid until
    /// [`Demands::trim`].
    pub(crate) fn find_all(&mut self, pods: &[Arc<Pod>], runtimes: &RuntimeClasses) -> Vec<usize> {
        // A separate short loop, so that the memory of many pods is loaded in parallel.
        let marks: Vec<u8> = pods.iter().map(|pod| mark(pod)).collect();
        pods.iter().zip(marks).map(|(pod, mark)| self.find_marked(pod, mark, runtimes)).collect()
    }

    /// Like [`Demands::find_all`], for one pod.
    pub(crate) fn find_one(&mut self, pod: &Arc<Pod>, runtimes: &RuntimeClasses) -> usize {
        self.find_marked(pod, mark(pod), runtimes)
    }

    fn find_marked(&mut self, pod: &Arc<Pod>, mark: u8, runtimes: &RuntimeClasses) -> usize {
        let is_isolated = runtimes.isolates(pod);
        // Pods of one template can differ in labels, such as an index. If terms use these labels,
        // the demands differ too.
        let same = |demand: &Arc<Demand>| {
            is_same_demand(&demand.pod, pod)
                && demand.is_isolated == is_isolated
                && (demand.terms.is_empty() || demand.pod.metadata.labels == pod.metadata.labels)
        };
        let fits = |entry: &DemandEntry| entry.demand.as_ref().is_some_and(same);
        self.recent.resize(MARKS, 0);
        let recent = self.recent[usize::from(mark)] as usize;
        if self.list.get(recent).is_some_and(fits) {
            return recent;
        }
        let hash = fingerprint(pod);
        let list = &self.list;
        let found = self.by_hash.get(hash, |at| fits(&list[at as usize]));
        let index = found.unwrap_or_else(|| self.add(hash, Arc::new(Demand::new(pod, runtimes))));
        self.recent[usize::from(mark)] = index;
        index as usize
    }

    fn add(&mut self, hash: u64, demand: Arc<Demand>) -> u32 {
        let at = u32::try_from(self.list.len()).unwrap_or(u32::MAX);
        self.list.push(DemandEntry { demand: Some(demand), class: Hint::default(), selection: None, failure: None });
        self.by_hash.insert(hash, at);
        at
    }

    /// Returns the demand of a pod.
    pub(crate) fn of(&mut self, pod: &Arc<Pod>, runtimes: &RuntimeClasses) -> Arc<Demand> {
        let at = self.find_one(pod, runtimes);
        self.list[at].demand.clone().unwrap_or_else(|| Arc::new(Demand::new(pod, runtimes)))
    }

    /// Returns the cache entry at an index.
    pub(crate) fn at(&mut self, index: usize) -> &mut DemandEntry {
        &mut self.list[index]
    }

    /// Clears the cache if it is over its limit, which follows the number of placed pods.
    pub(crate) fn trim(&mut self, placed: usize) {
        if self.list.len() >= (2 * placed).clamp(MIN_DEMANDS, MAX_DEMANDS) {
            self.clear();
        }
    }

    /// Clears the cache after a change of the context.
    pub(crate) fn clear(&mut self) {
        self.by_hash.clear();
        self.list.clear();
    }
}
