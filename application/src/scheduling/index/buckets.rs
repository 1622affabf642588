//! Nodes by the state of their GPUs, from which a packer draws a sample of every kind of place.

use super::node_info::NodeInfo;
use crate::scheduling::gpus::{GpuRequest, WHOLE};
use std::collections::BTreeMap;

/// The size of the sample of nodes with idle GPUs, or without GPUs.
const NODES: usize = 8;
/// A share is also offered so many of the best sizes of holes, with so many nodes each.
const HOLE_SIZES: usize = 3;
const NODES_PER_HOLE_SIZE: usize = 2;

/// Nodes as a bit set.
#[derive(Clone, Debug, Default)]
struct Bucket(Vec<u64>);

impl Bucket {
    fn set(&mut self, node: u32, is_member: bool) {
        let at = node as usize / 64;
        self.0.resize(self.0.len().max(at + 1), 0);
        self.0[at] = self.0[at] & !(1 << (node % 64)) | u64::from(is_member) << (node % 64);
    }

    /// Offers the nodes from a random one on, until `take` has accepted `count`. Returns whether it accepted any.
    fn draw(&self, random: u32, count: usize, take: &mut impl FnMut(u32) -> bool) -> bool {
        let words = u32::try_from(self.0.len()).unwrap_or(u32::MAX);
        let first = random / 64 % words.max(1);
        let mut left = count;
        for at in (first..words).chain(0..first) {
            let mut word = self.0[at as usize].rotate_right(random);
            while word != 0 && left > 0 {
                left -= usize::from(take(at * 64 + (word.trailing_zeros() + random % 64) % 64));
                word &= word - 1;
            }
            if left == 0 {
                break;
            }
        }
        left < count
    }
}

/// Each node is in one bucket for its number of idle GPUs, and in one for each size of its holes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Buckets {
    /// The key is the free thousandths of a hole, or [`WHOLE`] plus the number of idle GPUs.
    buckets: BTreeMap<i64, Bucket>,
    /// The keys of each node.
    keys: Vec<Vec<i64>>,
}

impl Buckets {
    pub(crate) fn put(&mut self, info: &NodeInfo) {
        let at = info.index as usize;
        self.keys.resize(self.keys.len().max(at + 1), Vec::new());
        let keys = info.gpus().holes().map(|(_, free)| free).chain([WHOLE + info.gpus().idle()]);
        let old = std::mem::replace(&mut self.keys[at], keys.filter(|_| info.node.is_some()).collect());
        let new = &self.keys[at];
        for key in old.iter().chain(new).filter(|key| old.contains(key) != new.contains(key)) {
            let bucket = self.buckets.entry(*key).or_default();
            bucket.set(info.index, new.contains(key));
            if bucket.0.iter().all(|word| *word == 0) {
                self.buckets.remove(key);
            }
        }
    }

    /// Offers nodes to `take` until it has accepted a sample, or has seen all. `cost` rates a hole by its size, and
    /// `seed` varies the sample. A node may be offered twice.
    pub(crate) fn sample(
        &self,
        request: GpuRequest,
        seed: u64,
        cost: impl Fn(i64) -> Option<i64>,
        mut take: impl FnMut(u32) -> bool,
    ) {
        let random = u32::try_from(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32).unwrap_or(0);
        let mut draw = |bucket: &Bucket, count: usize| bucket.draw(random, count, &mut take);
        let mut is_found = false;
        if (1..WHOLE).contains(&request.milli) {
            let mut holes: Vec<_> =
                self.buckets.range(request.milli..WHOLE).map(|(free, it)| (cost(*free), it)).collect();
            holes.sort_by_key(|(cost, _)| *cost);
            is_found = holes.iter().filter(|(_, it)| draw(it, NODES_PER_HOLE_SIZE)).take(HOLE_SIZES).count() > 0;
        }
        let enough = WHOLE + request.whole + i64::from(request.milli > 0);
        let idle = self.buckets.range(enough..);
        let count = NODES / idle.clone().count().clamp(1, NODES);
        idle.for_each(|(_, bucket)| is_found |= draw(bucket, count));
        // The filters decide what is feasible, such as a share on a node without devices.
        if !is_found {
            self.buckets.range(WHOLE..enough).for_each(|(_, bucket)| _ = draw(bucket, 1));
        }
    }
}
