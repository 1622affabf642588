//! Node orders of the profiles, updated with the resources in use. A changed node is only marked.
//! It moves to its new position when the order is next used, once for any number of changes.

use super::buckets::Buckets;
use super::node_info::NodeInfo;
use super::order::{Entry, Order, PackedResources, Rank};

/// Order in which nodes are evaluated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Preference {
    /// By name.
    #[default]
    Name,
    /// Least utilized first.
    Emptiest,
    /// Most utilized first.
    Fullest,
}

/// All nodes in one order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ranking {
    pub(crate) order: Order,
    /// The same nodes by their GPUs, once a packer has asked for them.
    buckets: Option<Buckets>,
    dirty: Vec<u32>,
    is_dirty: Vec<bool>,
}

impl Ranking {
    fn mark(&mut self, node: u32) {
        let at = node as usize;
        if self.is_dirty.len() <= at {
            self.is_dirty.resize(at + 1, false);
        }
        if !std::mem::replace(&mut self.is_dirty[at], true) {
            self.dirty.push(node);
        }
    }

    fn catch_up(&mut self, preference: Preference, infos: &[NodeInfo]) {
        for node in self.dirty.drain(..) {
            let info = &infos[node as usize];
            self.is_dirty[node as usize] = false;
            self.order.put(node, info.node.is_some().then(|| entry(info, preference)));
            self.buckets.iter_mut().for_each(|buckets| buckets.put(info));
        }
    }

    pub(crate) fn buckets(&mut self, infos: &[NodeInfo]) -> &Buckets {
        self.buckets.get_or_insert_with(|| {
            let mut buckets = Buckets::default();
            infos.iter().for_each(|info| buckets.put(info));
            buckets
        })
    }
}

/// The orders in use, by preference.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rankings([Option<Box<Ranking>>; 3]);

impl Rankings {
    fn at(preference: Preference) -> usize {
        match preference {
            Preference::Name => 0,
            Preference::Emptiest => 1,
            Preference::Fullest => 2,
        }
    }

    /// Removes an order from the cache, up to date. The caller must put it back.
    pub(crate) fn take(&mut self, preference: Preference, infos: &[NodeInfo]) -> Box<Ranking> {
        let mut ranking = self.0[Self::at(preference)].take().unwrap_or_else(|| {
            let mut ranking = Box::<Ranking>::default();
            infos.iter().for_each(|info| ranking.mark(info.index));
            ranking
        });
        ranking.catch_up(preference, infos);
        ranking
    }

    pub(crate) fn put_back(&mut self, preference: Preference, ranking: Box<Ranking>) {
        self.0[Self::at(preference)] = Some(ranking);
    }

    /// Marks a node as changed: the node itself or the resources in use on it.
    pub(crate) fn changed(&mut self, node: u32) {
        self.0.iter_mut().flatten().for_each(|ranking| ranking.mark(node));
    }

    pub(crate) fn clear(&mut self) {
        self.0 = Default::default();
    }
}

/// Returns the position of a node in an order.
pub(crate) fn entry(info: &NodeInfo, preference: Preference) -> Entry {
    let pods = u64::try_from(info.taken.allocated.pods).unwrap_or(0).min(Rank::MAX_PODS);
    let order = info.order;
    let rank = match preference {
        Preference::Name => Rank::new(0, 0, order),
        Preference::Emptiest => Rank::new(utilization(info), pods, order),
        Preference::Fullest => Rank::new(WHOLE - utilization(info), Rank::MAX_PODS - pods, order),
    };
    Entry { rank, free: PackedResources::free(&info.free()) }
}

const WHOLE: u64 = 10_000;

/// Returns the mean utilization of cpu and memory, as scores count them, in units of 0.01%.
fn utilization(info: &NodeInfo) -> u64 {
    let cpu = ratio(info.weight.cpu_milli, info.allocatable.cpu_milli);
    let memory = ratio(info.weight.memory_bytes, info.allocatable.memory_bytes);
    u64::midpoint(cpu, memory)
}

fn ratio(taken: i64, total: i64) -> u64 {
    const WHOLE: i64 = self::WHOLE.cast_signed();
    if total <= 0 {
        return self::WHOLE;
    }
    // The product fits into 63 bits up to half a petabyte.
    let share = match taken.checked_mul(WHOLE) {
        Some(product) => product / total,
        None => taken / (total / WHOLE).max(1),
    };
    share.clamp(0, WHOLE).unsigned_abs()
}
