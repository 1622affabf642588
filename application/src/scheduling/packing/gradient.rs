//! Fragmentation Gradient Descent: a pod goes where it adds least to the GPU capacity that typical pods cannot use.
//!
//! Source: Weng et al., "Beware of Fragmentation: Scheduling GPU-Sharing Workloads with Fragmentation Gradient
//! Descent", USENIX ATC 2023. As there, memory does not count.

use super::{Packer, Rating};
use crate::scheduling::gpus::WHOLE;
use crate::scheduling::index::mix::{Mix, Shape, bounded};
use crate::scheduling::{Demand, NodeInfo};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The typical pods are the most frequent shapes that together reach this percentage of all pods.
const COVERAGE: i64 = 95;
/// Bounds the cost of a decision if nearly all pods differ.
const MAX_SHAPES: usize = 128;

/// 100 times the logistic function reaches `50 + n` at `STEPS[n]` thousandths: `1000 · ln((50 + n) / (50 - n))`.
const STEPS: [i64; 50] = [
    0, 41, 81, 121, 161, 201, 242, 282, 323, 364, 406, 448, 490, 533, 576, 620, 664, 709, 754, 801, 848, 896, 945, 995,
    1046, 1099, 1153, 1209, 1266, 1325, 1387, 1451, 1517, 1586, 1659, 1735, 1816, 1901, 1993, 2091, 2198, 2314, 2443,
    2587, 2752, 2945, 3179, 3477, 3892, 4596,
];

/// Typical pods with their frequencies.
#[derive(Debug)]
pub(super) struct Gradient {
    typical: Vec<(Shape, i64)>,
    total: i64,
}

impl Gradient {
    pub(super) fn learn(mix: &Mix) -> Self {
        let mut counts: BTreeMap<Shape, i64> = BTreeMap::new();
        for (shape, count) in mix.iter() {
            *counts.entry(Shape { memory: 0, ..shape.clone() }).or_default() += count;
        }
        let mut typical: Vec<(Shape, i64)> = counts.into_iter().collect();
        typical.sort_by_key(|(_, count)| Reverse(*count));
        typical.truncate(MAX_SHAPES);
        let mut total = 0;
        typical.retain(|(shape, count)| {
            let is_typical = total * 100 < mix.total() * COVERAGE;
            total += if is_typical { *count } else { 0 };
            // A pod without GPUs can use none, so it only counts in the total.
            is_typical && shape.gpus.total() > 0
        });
        Gradient { typical, total: total.max(1) }
    }

    /// Returns the free thousandths of GPUs that typical pods cannot use, summed over `total` pods.
    fn fragmentation(&self, node: u32, cpu: i64, idle: i64, holes: &[i64]) -> i64 {
        let holding = |milli: i64| idle * WHOLE + holes.iter().filter(|free| **free >= milli).sum::<i64>();
        let fits = |shape: &Shape| shape.cpu <= cpu && shape.gpus.whole <= idle && !shape.excludes(node);
        let typical = self.typical.iter().filter(|(shape, _)| fits(shape));
        let usable = typical.map(|(shape, count)| count * holding(shape.gpus.total()));
        if holding(0) == 0 { 0 } else { self.total * holding(0) - usable.sum::<i64>() }
    }

    /// Returns 100 times the logistic function of a decrease of the fragmentation, rounded down.
    fn points(&self, decrease: i64) -> i64 {
        let steps = STEPS.partition_point(|step| step * self.total <= decrease.abs());
        let steps = i64::try_from(steps).unwrap_or(0);
        if decrease < 0 { 50 - steps } else { 49 + steps }
    }
}

impl Packer for Gradient {
    fn rate(&self, pod: &Demand, node: &NodeInfo) -> Rating {
        let cpu = node.free().cpu;
        let idle = bounded(node.gpus().idle());
        let holes: Vec<i64> = node.gpus().holes().map(|(_, free)| free).collect();
        let before = self.fragmentation(node.index, cpu, idle, &holes);
        let cpu = cpu.saturating_sub(pod.request().cpu_milli);
        let idle = (idle - pod.gpus.whole).max(0);
        let rating = |after: i64, device| Rating { points: self.points(before - after), cost: 0, device };
        let devices = node.gpus().choices(pod.gpus).filter(|_| pod.gpus.milli > 0).map(|(device, free)| {
            let mut holes = holes.clone();
            match holes.iter_mut().find(|hole| **hole == free) {
                Some(hole) => *hole -= pod.gpus.milli,
                None => holes.push(WHOLE - pod.gpus.milli),
            }
            rating(self.fragmentation(node.index, cpu, idle - i64::from(free == WHOLE), &holes), Some(device))
        });
        let best = devices.min_by_key(|it| Reverse(it.points));
        best.unwrap_or_else(|| rating(self.fragmentation(node.index, cpu, idle, &holes), None))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[expect(clippy::cast_possible_truncation, reason = "from 0 to 100")]
    fn points_follow_the_logistic_function() {
        let gradient = Gradient { typical: Vec::new(), total: 1 };
        for decrease in -8000..8000 {
            let exact = 100.0 / (1.0 + (-f64::from(decrease) / 1000.0).exp());
            assert_eq!(gradient.points(decrease.into()), exact as i64, "{decrease}");
        }
    }
}
