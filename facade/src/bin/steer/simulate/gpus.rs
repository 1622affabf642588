//! GPU sharing, as in schedulers that support it: a fraction always belongs to one device, and
//! requests for whole devices get idle ones. A pod keeps its devices until it ends, so the free
//! capacity may be fragmented and unusable; the simulation shows this. A fraction goes to the
//! fullest device of the node where it fits.
//!
//! The built-in scheduler decides. This module adds a filter to its profiles, and gives it pods
//! with GPUs one at a time.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use steersman::Scheduling;
use steersman::application::scheduling::{
    Basis, CycleInput, DefaultScheduler, Demand, Filter, NodeInfo, Nodes, PreparedFilter, Profile, ProfileError,
    Reason, Scheduler, SchedulingContext,
};
use steersman::domain::ledger::{Resources, counts};
use steersman::domain::ports::{Change, Decision, Placement};
use steersman::domain::{Node, Pod, Str, Uid};

/// Resource name for whole devices.
pub(super) const GPU: &str = "nvidia.com/gpu";
/// Resource name for a fraction of one device, in thousandths.
pub(super) const GPU_MILLI: &str = "steersman.io/gpu-milli";
/// One device in thousandths.
pub(super) const MILLI_PER_GPU: i64 = 1000;

fn amount(resources: &Resources, name: &str) -> i64 {
    resources.extended.get(name).copied().unwrap_or(0)
}

/// Returns the total GPU request in thousandths.
fn total(resources: &Resources) -> i64 {
    amount(resources, GPU).saturating_mul(MILLI_PER_GPU).saturating_add(amount(resources, GPU_MILLI))
}

/// Converts the GPUs in a pod's request to thousandths.
pub(super) fn request_in_milli(mut resources: Resources) -> Resources {
    let gpus = total(&resources);
    resources.extended.remove(GPU_MILLI);
    if gpus > 0 {
        resources.extended.insert(GPU, gpus);
    }
    resources
}

/// Converts the GPUs in a node's capacity to thousandths.
pub(super) fn capacity_in_milli(mut resources: Resources) -> Resources {
    resources.extended.remove(GPU_MILLI);
    request_in_milli(resources)
}

/// Adds GPU fractions to the capacity of a node with GPUs.
pub(super) fn with_fractions(mut resources: Resources) -> Resources {
    let gpus = amount(&resources, GPU);
    if gpus > 0 {
        resources.extended.insert(GPU_MILLI, gpus.saturating_mul(MILLI_PER_GPU));
    }
    resources
}

/// GPU request of a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct GpuRequest {
    whole: i64,
    milli: i64,
}

impl GpuRequest {
    /// Returns `None` if the pod requests no GPU.
    fn of(request: &Resources) -> Option<Self> {
        let want = GpuRequest { whole: amount(request, GPU), milli: amount(request, GPU_MILLI) };
        (want.whole > 0 || want.milli > 0).then_some(want)
    }

    /// Selects devices and the amount of each; `taken` is the current usage per device.
    fn allocate(self, taken: &[i64]) -> Option<Vec<(usize, i64)>> {
        let idle = taken.iter().enumerate().filter(|(_, taken)| **taken == 0).map(|(at, _)| (at, MILLI_PER_GPU));
        let mut slots: Vec<(usize, i64)> = idle.take(usize::try_from(self.whole).unwrap_or(usize::MAX)).collect();
        if i64::try_from(slots.len()) != Ok(self.whole.max(0)) {
            return None;
        }
        if self.milli > 0 {
            let fits = |at: usize, taken: i64| {
                slots.iter().all(|(used, _)| *used != at) && taken.saturating_add(self.milli) <= MILLI_PER_GPU
            };
            let fitting = taken.iter().enumerate().filter(|(at, taken)| fits(*at, **taken));
            let (at, _) = fitting.max_by_key(|(at, taken)| (**taken, std::cmp::Reverse(*at)))?;
            slots.push((at, self.milli));
        }
        Some(slots)
    }
}

/// The devices assigned to a pod.
#[derive(Debug)]
struct GpuAssignment {
    node: Str,
    devices: Vec<(usize, i64)>,
    /// True if the pod is bound, after which the assignment is final.
    bound: bool,
}

/// GPU assignments of all nodes. Clones share them.
#[derive(Clone, Debug, Default)]
pub(super) struct Gpus(Arc<Mutex<GpuLedger>>);

#[derive(Debug, Default)]
struct GpuLedger {
    assignments: BTreeMap<Uid, GpuAssignment>,
    /// Number of devices per node.
    devices: BTreeMap<Str, usize>,
}

fn devices_of(allocatable: &Resources) -> usize {
    usize::try_from(amount(allocatable, GPU)).unwrap_or(0)
}

impl GpuLedger {
    /// Returns the usage of each device of a node by these pods.
    fn device_usage<'a>(&self, node: &Str, devices: usize, pods: impl Iterator<Item = &'a Uid>) -> Vec<i64> {
        let mut taken = vec![0; devices];
        for assignments in
            pods.filter_map(|uid| self.assignments.get(uid)).filter(|assignments| assignments.node == *node)
        {
            for (at, amount) in &assignments.devices {
                if let Some(taken) = taken.get_mut(*at) {
                    *taken += amount;
                }
            }
        }
        taken
    }

    /// Records a bound pod. A pod that skipped the scheduler gets any free devices.
    fn record_binding(&mut self, pod: &Pod, want: GpuRequest) {
        let uid = &pod.metadata.uid;
        let node = &pod.spec.node_name;
        if let Some(assignments) = self.assignments.get_mut(uid).filter(|assignments| assignments.node == *node) {
            assignments.bound = true;
            return;
        }
        let others = self
            .assignments
            .iter()
            .filter(|(other, assignments)| *other != uid && assignments.bound)
            .map(|(other, _)| other);
        let taken = self.device_usage(node, self.devices.get(node).copied().unwrap_or(0), others);
        let devices = want.allocate(&taken).unwrap_or_default();
        self.assignments.insert(uid.clone(), GpuAssignment { node: node.clone(), devices, bound: true });
    }
}

impl Gpus {
    fn lock(&self) -> MutexGuard<'_, GpuLedger> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the usage of each device of a node in the scheduler's current snapshot.
    fn device_usage(&self, nodes: &Nodes, node: &NodeInfo, except: Option<&Uid>) -> Vec<i64> {
        let pods = nodes.pods_on(node);
        let pods = pods.iter().map(|pod| &pod.metadata.uid).filter(|uid| Some(*uid) != except);
        self.lock().device_usage(&node.name, devices_of(&node.allocatable), pods)
    }

    /// Records bindings and deletions.
    pub(super) fn observe(&self, change: &Change) {
        let (before, after) = match change {
            Change::Put { before, after } => (before.as_ref(), Some(after)),
            Change::Delete { before, .. } => (Some(before), None),
        };
        if let Some(node) = after.and_then(|stored| stored.typed::<Node>()) {
            let devices = devices_of(&Resources::of_list(&node.status.allocatable));
            self.lock().devices.insert(node.metadata.name.clone(), devices);
        }
        let after = after.and_then(|stored| stored.typed::<Pod>());
        if let Some(pod) = after.filter(|pod| counts(pod))
            && let Some(want) = GpuRequest::of(&pod.requests())
        {
            self.lock().record_binding(pod, want);
        }
        let is_active = |uid: &Uid| after.is_some_and(|pod| pod.metadata.uid == *uid && !pod.is_terminal());
        if let Some(old_uid) = before.and_then(|stored| stored.typed::<Pod>()).map(|pod| &pod.metadata.uid)
            && !is_active(old_uid)
        {
            self.lock().assignments.remove(old_uid);
        }
    }

    /// Returns the built-in scheduler with GPU sharing.
    ///
    /// # Errors
    /// Never in practice: the profile names are built in.
    pub(super) fn scheduling(&self) -> Result<Scheduling, ProfileError> {
        let with_filter = |profile: Profile| profile.filter(Arc::new(SingleDeviceFilter(self.clone())));
        Scheduling::default()
            .scheduler(Arc::new(SequentialBatches(self.clone())))
            .profile(with_filter(Profile::spreading("default-scheduler"))?)?
            .profile(with_filter(Profile::packing("bin-packing"))?)
    }
}

/// Schedules pods with GPUs one at a time, so that each sees the devices assigned to the previous
/// one.
struct SequentialBatches(Gpus);

impl Scheduler for SequentialBatches {
    fn schedule(&self, nodes: &mut Nodes, pods: &[Arc<Pod>], context: &SchedulingContext) -> Vec<Decision> {
        let want = |pod: &Arc<Pod>| GpuRequest::of(&pod.requests());
        // Members of a gang are scheduled together.
        let same_batch = |a: &Arc<Pod>, b: &Arc<Pod>| match (a.gang(), b.gang()) {
            (Some(a), Some(b)) => (a.namespace, a.name) == (b.namespace, b.name),
            (None, None) => want(a).is_none() && want(b).is_none(),
            _ => false,
        };
        let mut decisions = Vec::with_capacity(pods.len());
        for batch in pods.chunk_by(same_batch) {
            for decision in DefaultScheduler.schedule(nodes, batch, context) {
                if let (Placement::Node(node), Some(want)) = (&decision.placement, want(&decision.pod)) {
                    self.0.reserve(nodes, &decision.pod, node, want);
                }
                decisions.push(decision);
            }
        }
        decisions
    }
}

impl Gpus {
    /// Reserves devices for a pod that is about to be bound.
    fn reserve(&self, nodes: &Nodes, pod: &Pod, node: &Str, want: GpuRequest) {
        let uid = &pod.metadata.uid;
        let Some(info) =
            nodes.get(node).filter(|_| self.lock().assignments.get(uid).is_none_or(|assigned| !assigned.bound))
        else {
            return;
        };
        let devices = want.allocate(&self.device_usage(nodes, info, Some(uid))).unwrap_or_default();
        self.lock().assignments.insert(uid.clone(), GpuAssignment { node: node.clone(), devices, bound: false });
    }
}

/// Filters out nodes without enough free capacity on a single device.
#[derive(Debug)]
struct SingleDeviceFilter(Gpus);

impl Filter for SingleDeviceFilter {
    fn name(&self) -> &'static str {
        "OneDevice"
    }

    fn basis(&self) -> Basis {
        Basis::Pods
    }

    fn explain(&self, _: &Demand, _: &NodeInfo) -> Reason {
        "node(s) had too little free capacity on any single GPU".into()
    }

    fn begin<'a>(&'a self, input: &CycleInput<'a>) -> Option<Box<dyn PreparedFilter + 'a>> {
        let want = GpuRequest::of(input.demand.request())?;
        Some(Box::new(PreparedDeviceFilter { gpus: &self.0, nodes: input.nodes, want }))
    }
}

struct PreparedDeviceFilter<'a> {
    gpus: &'a Gpus,
    nodes: &'a Nodes,
    want: GpuRequest,
}

impl PreparedFilter for PreparedDeviceFilter<'_> {
    fn passes(&self, node: &NodeInfo) -> bool {
        let mut taken = self.gpus.device_usage(self.nodes, node, None);
        // Gang members count towards the allocation before they appear in the pod list. The earlier
        // ones have the same request as this one.
        let mut unseen = total(&node.taken.allocated).saturating_sub(taken.iter().sum());
        while let Some(slots) = self.want.allocate(&taken) {
            if unseen <= 0 {
                return true;
            }
            for (at, amount) in slots {
                taken[at] += amount;
                unseen -= amount;
            }
        }
        false
    }

    fn explain(&self, _: &NodeInfo) -> Reason {
        match self.want {
            GpuRequest { whole: 0, milli } => format!("node(s) had no GPU with {milli}/{MILLI_PER_GPU} free").into(),
            GpuRequest { whole, .. } => format!("node(s) had fewer than {whole} idle GPUs").into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fractions_use_one_device_and_whole_gpus_need_idle_ones() {
        let milli = |milli: i64| GpuRequest { whole: 0, milli };
        let whole = |whole: i64| GpuRequest { whole, milli: 0 };
        for (want, taken, expected) in [
            (milli(460), &[0, 0][..], Some(vec![(0, 460)])),
            (milli(460), &[0, 500, 540], Some(vec![(2, 460)])),
            (milli(460), &[600, 600], None),
            (milli(1), &[], None),
            (whole(2), &[0, 1, 0], Some(vec![(0, MILLI_PER_GPU), (2, MILLI_PER_GPU)])),
            (whole(2), &[0, 1], None),
            (GpuRequest { whole: 1, milli: 300 }, &[0, 0], Some(vec![(0, MILLI_PER_GPU), (1, 300)])),
            (GpuRequest { whole: 1, milli: 300 }, &[0, 800], None),
        ] {
            assert_eq!(want.allocate(taken), expected, "{want:?} of {taken:?}");
        }
    }

    #[test]
    fn gpus_are_counted_in_thousandths() {
        let of = |list: &[(&'static str, i64)]| Resources {
            extended: list.iter().map(|(name, amount)| (*name, *amount)).collect(),
            ..Resources::default()
        };
        assert_eq!(request_in_milli(of(&[(GPU, 2), (GPU_MILLI, 300)])), of(&[(GPU, 2300)]));
        assert_eq!(request_in_milli(of(&[("a/b", 2)])), of(&[("a/b", 2)]));
        assert_eq!(capacity_in_milli(with_fractions(of(&[(GPU, 2)]))), of(&[(GPU, 2000)]));
    }
}
