//! Look-ahead: a pod goes where typical pods lose the least usable room.
//!
//! The usable room of a node has three parts:
//!
//! - A partly used GPU is worth what the next shares will probably fill of it.
//! - For each typical pod, the room ends with the resource that such pods exhaust first.
//! - A whole place for a pod counts extra when the cluster runs short of such places, so that the last empty nodes
//!   are kept for large pods.
//!
//! Room is measured in GPUs. Cpu and memory count for little, so they decide only where no GPU is at stake.

use super::{Packer, Rating};
use crate::scheduling::gpus::WHOLE;
use crate::scheduling::index::mix::{Mix, Shape, bounded};
use crate::scheduling::{Demand, NodeInfo};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Fractions have 16 bits, and numbers of pods twice as many.
const BITS: u32 = 16;
const ONE: i64 = 1 << BITS;
/// The unit of room: this much is a thousandth of a GPU, or the mean request of cpu, or that of memory.
const UNIT: i64 = 1024;
/// Similar shapes are merged into typical pods of at least one in so many pods.
const TYPICAL: i64 = 16;
/// The number of the most frequent sizes of shares that are considered.
const SHARES: usize = 32;
/// Larger sizes and numbers of pods count as these, so that no product overflows.
const MAX_SIZE: i64 = 1 << 26;
const MAX_PODS: i64 = 1024;

/// The free resources of a node.
#[derive(Clone, Copy, Debug)]
struct NodeHeadroom {
    node: u32,
    cpu: i64,
    memory: i64,
    pods: i64,
    idle: i64,
    /// The worth of all devices, in thousandths.
    gpus: i64,
}

/// A group of similar pods.
#[derive(Debug)]
struct PodClass {
    shape: Shape,
    /// The room that one pod takes.
    size: i64,
    /// The size times the frequency, among the pods with GPUs or among the others.
    demand: i64,
    /// The extra worth of a whole place.
    regret: i64,
    /// Pods per millicore, mebibyte and thousandth of a GPU.
    per: [i64; 3],
}

impl PodClass {
    fn new(shape: &Shape, size: i64, frequency: i64) -> Self {
        let per = [shape.cpu, shape.memory, shape.gpus.total()].map(|amount| (ONE * ONE - 1) / amount.max(1) + 1);
        PodClass { shape: shape.clone(), size, demand: (size * frequency) >> BITS, regret: 0, per }
    }

    fn has_gpus(&self) -> bool {
        self.shape.gpus.total() > 0
    }

    /// Returns how many such pods fit: as a fraction, and whole.
    fn places(&self, room: &NodeHeadroom) -> (i64, i64) {
        let mut pods = (room.cpu * self.per[0]).min(room.memory * self.per[1]).min(room.pods * ONE * ONE);
        // Too little cpu for one pod with GPUs still counts in part: GPUs that are hard to use then attract the pods that can.
        if pods < ONE * ONE && !self.has_gpus() || self.shape.excludes(room.node) {
            return (0, 0);
        }
        if self.has_gpus() {
            pods = pods.min(room.gpus * self.per[2]);
        }
        match self.shape.gpus.whole {
            0 => (pods >> BITS, pods >> (2 * BITS)),
            1 => (pods >> BITS, room.idle.min(pods >> (2 * BITS))),
            // Such pods are rare and need whole devices, so that only whole places count.
            whole => (0, (room.idle / whole).min(pods >> (2 * BITS))),
        }
    }
}

/// A model of the next pods, learned from the mix.
#[derive(Debug)]
pub(super) struct LookAhead {
    typical: Vec<PodClass>,
    /// The worth of a device by its free thousandths.
    worth: Vec<i64>,
    /// The mean requests of cpu and memory.
    mean: [i64; 2],
}

impl LookAhead {
    pub(super) fn learn(mix: &Mix, nodes: &[NodeInfo]) -> Self {
        let mean =
            |of: fn(&Shape) -> i64| 1 + mix.iter().map(|(it, count)| of(it) * count).sum::<i64>() / mix.total().max(1);
        let mean = [mean(|shape| shape.cpu), mean(|shape| shape.memory)];
        let mut learned = LookAhead { typical: Vec::new(), worth: device_worth(mix), mean };
        let (with, without): (Vec<_>, Vec<_>) = mix.iter().partition(|(shape, _)| shape.gpus.total() > 0);
        // Beside GPUs, the other pods need no detail.
        let detail = if with.is_empty() { TYPICAL } else { TYPICAL / 4 };
        let rooms: Vec<NodeHeadroom> = nodes.iter().filter(|it| it.node.is_some()).map(|it| learned.room(it)).collect();
        for (shapes, detail) in [(with, TYPICAL), (without, detail)] {
            let mut typical = learned.merge(shapes, detail);
            add_regrets(&mut typical, &rooms);
            learned.typical.append(&mut typical);
        }
        learned
    }

    fn size(&self, gpus: i64, cpu: i64, memory: i64) -> i64 {
        let size = if gpus > 0 { gpus * UNIT } else { cpu * UNIT / self.mean[0] + memory * UNIT / self.mean[1] };
        size.clamp(1, MAX_SIZE)
    }

    /// Merges neighbours in the order of cpu per GPU, or per memory. Large pods are merged only with their like.
    fn merge(&self, mut shapes: Vec<(&Shape, i64)>, detail: i64) -> Vec<PodClass> {
        let size = |shape: &Shape| self.size(shape.gpus.total(), shape.cpu, shape.memory);
        let class = |shape: &Shape| match shape.gpus.total() {
            0 => (size(shape) / (2 * UNIT)).max(1).ilog2(),
            _ => (2 * shape.gpus.whole - 1).max(1).ilog2(),
        };
        shapes.sort_by_cached_key(|(shape, _)| {
            let other = if shape.gpus.total() > 0 { shape.gpus.total() } else { shape.memory };
            (class(shape), &*shape.excluded, shape.cpu * ONE / other.max(1))
        });
        let total: i64 = shapes.iter().map(|(_, count)| count).sum();
        let mut typical = Vec::new();
        for alike in shapes.chunk_by(|a, b| class(a.0) == class(b.0)) {
            let mut counted = 0;
            let is_enough = |(_, count): &(&Shape, i64)| {
                counted = if counted * detail >= total { *count } else { counted + count };
                counted * detail >= total
            };
            for group in alike.split_inclusive(is_enough) {
                // Room for the largest of the large pods also serves the others.
                let is_large = |shape: &Shape| class(shape) > 0 && shape.gpus.total() == 0;
                let chosen = group.iter().max_by_key(|(it, count)| if is_large(it) { size(it) } else { *count });
                let frequency = group.iter().map(|(_, count)| count).sum::<i64>() * ONE / total;
                typical.extend(chosen.map(|(shape, _)| PodClass::new(shape, size(shape), frequency)));
            }
        }
        typical
    }

    fn worth(&self, free: i64) -> i64 {
        usize::try_from(free).ok().and_then(|free| self.worth.get(free)).copied().unwrap_or(0)
    }

    fn room(&self, node: &NodeInfo) -> NodeHeadroom {
        let free = node.free();
        let idle = node.gpus().idle().min(MAX_PODS);
        NodeHeadroom {
            node: node.index,
            cpu: bounded(free.cpu),
            memory: bounded(free.memory >> 20),
            pods: i64::from(free.pods).clamp(0, MAX_PODS),
            idle,
            gpus: idle * WHOLE + node.gpus().holes().map(|(_, free)| self.worth(free)).sum::<i64>(),
        }
    }

    fn usable(&self, room: &NodeHeadroom) -> i64 {
        let of = |typical: &PodClass| {
            let (fraction, whole) = typical.places(room);
            ((fraction * typical.demand) >> BITS) + whole * typical.regret
        };
        self.typical.iter().map(of).sum()
    }
}

impl Packer for LookAhead {
    fn rate(&self, pod: &Demand, node: &NodeInfo) -> Rating {
        let before = self.room(node);
        let cpu = bounded(pod.request().cpu_milli);
        let memory = bounded(pod.request().memory_bytes >> 20);
        let cost = |free: i64| self.worth(free) - self.worth(free - pod.gpus.milli);
        let devices = node.gpus().choices(pod.gpus).filter(|_| pod.gpus.milli > 0);
        let device = devices.min_by_key(|(_, free)| (cost(*free), *free));
        let free = device.map_or(0, |(_, free)| free);
        let after = NodeHeadroom {
            cpu: bounded(before.cpu - cpu),
            memory: bounded(before.memory - memory),
            pods: bounded(before.pods - 1),
            idle: bounded(before.idle - pod.gpus.whole - i64::from(free == WHOLE)),
            gpus: bounded(before.gpus - pod.gpus.whole * WHOLE - cost(free)),
            ..before
        };
        let cost = (self.usable(&before) - self.usable(&after)).max(0);
        let size = self.size(pod.gpus.total(), cpu, memory);
        Rating { points: 100 * size / (size + cost), cost, device: device.map(|(device, _)| device) }
    }

    fn device_cost(&self, free: i64, milli: i64) -> Option<i64> {
        Some(self.worth(free) - self.worth(free - milli))
    }
}

/// Sets the regrets: the fourth power of the part of its places that a typical pod will ask for, if the free room is
/// filled by the present mix. It is negligible until places become scarce.
fn add_regrets(typical: &mut [PodClass], rooms: &[NodeHeadroom]) {
    let mut places = vec![0; typical.len()];
    let mut free = 0;
    for room in rooms {
        for (typical, places) in typical.iter().zip(&mut places) {
            let (fraction, whole) = typical.places(room);
            *places += whole;
            free += if typical.has_gpus() { 0 } else { (fraction * typical.demand) >> BITS };
        }
        free += if typical.first().is_some_and(PodClass::has_gpus) { room.gpus * UNIT } else { 0 };
    }
    let demand = typical.iter().map(|it| it.demand).sum::<i64>().max(1);
    for (typical, places) in typical.iter_mut().zip(places) {
        let asked = (typical.demand * ONE / demand).saturating_mul(free / typical.size);
        let part = (asked / places.max(1)).min(ONE);
        typical.regret = (typical.size * squared(squared(part))) >> BITS;
    }
}

fn squared(fraction: i64) -> i64 {
    (fraction * fraction) >> BITS
}

/// Returns for each amount of free thousandths how many will probably be filled. The scheduler chooses the pods for a
/// device, so each next share is taken to be the best of eight random ones.
fn device_worth(mix: &Mix) -> Vec<i64> {
    let mut counts: BTreeMap<usize, i64> = BTreeMap::new();
    for (shape, count) in mix.iter().filter(|(shape, _)| (1..WHOLE).contains(&shape.gpus.milli)) {
        *counts.entry(usize::try_from(shape.gpus.milli).unwrap_or(0)).or_default() += count;
    }
    let mut shares: Vec<(usize, i64)> = counts.into_iter().collect();
    shares.sort_by_key(|(_, count)| Reverse(*count));
    shares.truncate(SHARES);
    let total: i64 = shares.iter().map(|(_, count)| count).sum();
    shares.iter_mut().for_each(|(_, count)| *count = *count * ONE / total);
    let mut worth: Vec<i64> = Vec::new();
    for free in (0..WHOLE).map(|free| usize::try_from(free).unwrap_or(0)) {
        let filled =
            |milli: usize| free.checked_sub(milli).map_or(0, |left| i64::try_from(milli).unwrap_or(0) + worth[left]);
        // The order hardly changes from one amount to the next, so that sorting is quick.
        shares.sort_by_key(|(milli, _)| Reverse(filled(*milli)));
        let all_from = |rest: i64| squared(squared(squared(rest)));
        let mut rest = ONE;
        let mut expected = 0;
        for (milli, frequency) in &shares {
            expected += filled(*milli) * (all_from(rest) - all_from(rest - frequency));
            rest -= frequency;
        }
        worth.push((expected + ONE / 2) >> BITS);
    }
    worth.push(WHOLE);
    worth
}
