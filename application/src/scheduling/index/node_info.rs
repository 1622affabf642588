//! Resource accounting of one node.

use super::victim::VictimCandidate;
use crate::scheduling::demand::Load;
use crate::scheduling::free_resources::{FreeResources, free_resources};
use crate::scheduling::gpus::{Device, GpuRequest, Gpus};
use crate::scheduling::weight::Weight;
use std::sync::Arc;
use steersman_domain::ledger::Resources;
use steersman_domain::{Node, Str};

/// Resources that the pods of a node occupy: the content of its stored ledger, without the object
/// around it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AllocatedResources {
    /// Sum of their requests.
    pub allocated: Resources,
    /// Taken host ports as `PROTOCOL/IP/PORT`, sorted.
    pub host_ports: Vec<Str>,
}

/// A node: its object, its allocatable resources and those that placed pods occupy. The fields that
/// every decision reads of many nodes come first, within two cache lines.
#[derive(Clone, Debug)]
#[repr(C, align(128))]
pub struct NodeInfo {
    /// Sort key that increases with the name, for cheap comparisons.
    pub(crate) order: u64,
    pub(crate) index: u32,
    /// The priority of its pods while all have the same.
    sole_priority: i32,
    /// `None` if only pods that name the node are known.
    pub node: Option<Arc<Node>>,
    /// Sum of its pods' requests as scores count them.
    pub weight: Weight,
    /// Allocatable resources.
    pub allocatable: Resources,
    /// Computed from the pods by the same arithmetic as the stored ledger.
    pub taken: AllocatedResources,
    /// Details for preemption; `None` while all pods have the same priority and no preemption has
    /// needed more.
    levels: Option<Box<Levels>>,
    /// `None` while neither the node nor a pod has had GPUs.
    gpus: Option<Box<Gpus>>,
    /// Slots of its pods, unordered.
    pub(crate) pods: Vec<u32>,
    /// Name of the node.
    pub name: Str,
}

/// The pods of a node as preemption needs them.
#[derive(Clone, Debug, Default)]
struct Levels {
    /// Occupied resources by priority, lowest first; empty while all pods have the same.
    by_priority: Vec<(i32, Resources)>,
    /// One entry per pod; empty if the pods changed since it was built.
    candidates: Vec<VictimCandidate>,
}

impl NodeInfo {
    pub(crate) fn new(name: Str, order: u64, index: u32) -> Self {
        NodeInfo {
            order,
            index,
            sole_priority: 0,
            weight: Weight::default(),
            allocatable: Resources::default(),
            taken: AllocatedResources::default(),
            name,
            node: None,
            pods: Vec::new(),
            levels: None,
            gpus: None,
        }
    }

    pub(crate) fn set_allocatable(&mut self, allocatable: Resources) {
        let gpus = GpuRequest::of(&allocatable);
        if gpus != self.gpus().capacity {
            self.gpus.get_or_insert_default().set_capacity(gpus);
        }
        self.allocatable = allocatable;
    }

    pub(crate) fn gpus(&self) -> &Gpus {
        self.gpus.as_deref().unwrap_or(Gpus::NONE)
    }

    /// Returns free cpu, memory and pod capacity. Negative if the node shrank below what its pods
    /// occupy.
    pub(crate) fn free(&self) -> FreeResources {
        free_resources(&self.allocatable, &self.taken.allocated)
    }

    /// Returns occupied resources by priority, lowest first.
    pub(crate) fn by_priority(&self) -> impl Iterator<Item = (i32, &Resources)> {
        let levels = self.levels.as_ref().map_or(&[][..], |levels| &levels.by_priority);
        let sole_priority = levels.is_empty() && self.taken.allocated.pods > 0;
        let sole_priority = sole_priority.then_some((self.sole_priority, &self.taken.allocated));
        sole_priority.into_iter().chain(levels.iter().map(|(priority, sum)| (*priority, sum)))
    }

    /// Returns its pods as preemption needs them; empty if they changed since the list was built.
    pub(crate) fn victim_candidates(&self) -> &[VictimCandidate] {
        self.levels.as_ref().map_or(&[], |levels| &levels.candidates)
    }

    pub(crate) fn set_victim_candidates(&mut self, candidates: Vec<VictimCandidate>) {
        self.levels.get_or_insert_default().candidates = candidates;
    }

    pub(crate) fn clear_victim_candidates(&mut self) {
        if let Some(levels) = &mut self.levels {
            levels.candidates.clear();
        }
    }

    /// Adds the resources of a pod. Returns the GPU of its share, which is the wanted one, if any.
    pub(crate) fn add_load(&mut self, load: &Load, wanted: Option<Device>) -> Device {
        self.add_resources(load);
        let gpus = GpuRequest::of(&load.request);
        if gpus.total() > 0 { self.gpus.get_or_insert_default().add(gpus, wanted) } else { 0 }
    }

    fn add_resources(&mut self, load: &Load) {
        if self.taken.allocated.pods == 0 {
            self.sole_priority = load.priority;
        } else if self.sole_priority != load.priority {
            let levels = &mut self.levels.get_or_insert_default().by_priority;
            if levels.is_empty() {
                levels.push((self.sole_priority, self.taken.allocated.clone()));
            }
        }
        self.taken.allocated.add(&load.request);
        if !load.host_ports.is_empty() {
            self.taken.host_ports.extend(load.host_ports.iter().cloned());
            self.taken.host_ports.sort();
        }
        self.weight.add(load.weight);
        let Some(levels) = &mut self.levels else { return };
        levels.candidates.clear();
        let levels = &mut levels.by_priority;
        if levels.is_empty() {
            return;
        }
        match levels.binary_search_by_key(&load.priority, |(p, _)| *p) {
            Ok(at) => levels[at].1.add(&load.request),
            Err(at) => levels.insert(at, (load.priority, load.request.clone())),
        }
    }

    /// Subtracts the resources of a pod.
    pub(crate) fn remove_load(&mut self, load: &Load, device: Device) {
        if let Some(gpus) = &mut self.gpus {
            gpus.remove(GpuRequest::of(&load.request), device);
        }
        self.taken.allocated.subtract(&load.request);
        for key in &load.host_ports {
            if let Ok(at) = self.taken.host_ports.binary_search(key) {
                self.taken.host_ports.remove(at);
            }
        }
        self.weight.subtract(load.weight);
        let Some(levels) = &mut self.levels else { return };
        levels.candidates.clear();
        let levels = &mut levels.by_priority;
        if let Ok(at) = levels.binary_search_by_key(&load.priority, |(p, _)| *p) {
            let sum = &mut levels[at].1;
            sum.subtract(&load.request);
            if sum.pods == 0 {
                levels.remove(at);
            }
        }
        if let [(sole_priority, _)] = levels[..] {
            self.sole_priority = sole_priority;
            levels.clear();
        }
        if levels.is_empty() {
            self.levels = None;
        }
    }

    /// Returns whether the node has pods, by all of its counters.
    pub(crate) fn is_used(&self) -> bool {
        (self.taken.allocated.pods > 0)
            & (self.weight.cpu_milli > 0)
            & self.pods.last().is_some()
            & !self.name.is_empty()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.node.is_none() && self.pods.is_empty()
    }
}
