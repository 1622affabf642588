//! The recent pods of a cluster, counted by shape.

use crate::scheduling::gpus::GpuRequest;
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_domain::ledger::Resources;

/// At this number of pods all counts are halved, so that old pods fade and memory stays bounded.
const MAX_PODS: i64 = 16_384;

/// The nodes that a pod cannot use whatever their load, as a bit set. Nodes that join later are not in it.
pub(crate) type Excluded = Arc<[u64]>;

/// The requests and node constraints of a pod.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Shape {
    pub(crate) gpus: GpuRequest,
    /// Millicores.
    pub(crate) cpu: i64,
    /// Mebibytes.
    pub(crate) memory: i64,
    pub(crate) excluded: Excluded,
}

/// Limits an amount, so that products of two cannot overflow.
pub(crate) fn bounded(amount: i64) -> i64 {
    amount.clamp(0, 1 << 30)
}

impl Shape {
    pub(crate) fn new(request: &Resources, excluded: Excluded) -> Self {
        let cpu = bounded(request.cpu_milli);
        Shape { gpus: GpuRequest::of(request), cpu, memory: bounded(request.memory_bytes >> 20), excluded }
    }

    pub(crate) fn excludes(&self, node: u32) -> bool {
        self.excluded.get(node as usize / 64).is_some_and(|word| word >> (node % 64) & 1 == 1)
    }
}

/// Numbers of pods by shape.
#[derive(Clone, Debug, Default)]
pub(crate) struct Mix {
    counts: BTreeMap<Shape, i64>,
    total: i64,
}

impl Mix {
    pub(crate) fn add(&mut self, shape: Shape) {
        if self.total == MAX_PODS {
            self.counts.retain(|_, count| {
                *count /= 2;
                *count > 0
            });
            self.total = self.counts.values().sum();
        }
        *self.counts.entry(shape).or_default() += 1;
        self.total += 1;
    }

    /// Returns the number of pods.
    pub(crate) fn total(&self) -> i64 {
        self.total
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Shape, i64)> {
        self.counts.iter().map(|(shape, count)| (shape, *count))
    }
}
