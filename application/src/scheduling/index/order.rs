//! Nodes in the order that a profile prefers: a sorted list of chunks, grouped into blocks. Chunks
//! and blocks store the maximum of their nodes' free resources, so that a search skips those that
//! cannot help. Every decision moves a node, so each operation must cost few CPU cycles.

use crate::scheduling::free_resources::FreeResources;

/// Maximum number of nodes per chunk and of chunks per block. Full ones are split in half.
const WIDTH: usize = 32;

/// A [`FreeResources`] in a third of the bytes. Free resources are rounded up and requests down, so that no
/// node with enough room is skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PackedResources {
    /// Millicores.
    cpu: i32,
    /// Mebibytes.
    memory: i32,
}

impl PackedResources {
    /// A request that always passes; as free resources, none at all.
    const NOTHING: PackedResources = PackedResources { cpu: i32::MIN, memory: i32::MIN };

    fn new(amounts: &FreeResources, rounding: i64) -> Self {
        let clamped = |amount: i64| i32::try_from(amount).unwrap_or(if amount > 0 { i32::MAX } else { i32::MIN });
        PackedResources { cpu: clamped(amounts.cpu), memory: clamped(amounts.memory.saturating_add(rounding) >> 20) }
    }

    pub(crate) fn free(amounts: &FreeResources) -> Self {
        if amounts.pods > 0 { PackedResources::new(amounts, (1 << 20) - 1) } else { PackedResources::NOTHING }
    }

    pub(crate) fn need(amounts: &FreeResources) -> Self {
        if amounts.pods > 0 { PackedResources::new(amounts, 0) } else { PackedResources::NOTHING }
    }

    fn passes(self, free: PackedResources) -> bool {
        (self.cpu <= free.cpu) & (self.memory <= free.memory)
    }

    fn widen(&mut self, by: PackedResources) {
        *self = PackedResources { cpu: self.cpu.max(by.cpu), memory: self.memory.max(by.memory) };
    }
}

/// Position of a node in the order: lower is better. A single integer, because comparisons dominate
/// the run time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rank(u64);

impl Rank {
    /// Sorts after all others: the rank of nodes that are not in the order.
    const NONE: Rank = Rank(u64::MAX);
    /// Maximum number of pods that ranks distinguish.
    pub(crate) const MAX_PODS: u64 = (1 << 12) - 1;
    /// Exclusive upper limit of the name sort keys.
    pub(crate) const ORDERS: u64 = 1 << 38;

    /// Sorts by utilization (at most 10,000), then by number of pods, then by name.
    pub(crate) fn new(share: u64, pods: u64, order: u64) -> Self {
        Rank(share << 50 | pods << 38 | order)
    }

    /// Sorts by a cost, of which 26 bits count, then by name.
    pub(crate) fn of_cost(cost: i64, order: u64) -> Self {
        Rank(cost.unsigned_abs().min((1 << 26) - 1) << 38 | order)
    }
}

/// Rank and free resources of a node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Entry {
    pub(crate) rank: Rank,
    pub(crate) free: PackedResources,
}

/// Sorted; unused slots are [`Rank::NONE`].
#[derive(Clone, Debug)]
#[repr(align(64))]
struct Ranks([Rank; WIDTH]);

impl Ranks {
    const EMPTY: Ranks = Ranks([Rank::NONE; WIDTH]);

    /// Returns the number of lower ranks. Branch-free, because branches would be mispredicted. Two
    /// steps: first the cache line, then the position in it.
    fn before(&self, rank: Rank) -> usize {
        let is_before = |at: usize| usize::from(self.0[at] < rank);
        let line = 8 * (is_before(7) + is_before(15) + is_before(23));
        (0..8).fold(line, |count, at| count + is_before((line + at) % WIDTH))
    }

    /// Inserts a rank at an index; `len` slots are in use.
    fn insert(&mut self, at: usize, len: usize, rank: Rank) {
        self.0.copy_within(at..len, at + 1);
        self.0[at] = rank;
    }

    fn remove(&mut self, at: usize) {
        self.0.copy_within(at + 1.., at);
        self.0[WIDTH - 1] = Rank::NONE;
    }
}

/// A node with its free resources.
#[derive(Clone, Copy, Debug)]
struct Member {
    free: PackedResources,
    node: u32,
}

/// Consecutive nodes of the order.
#[derive(Clone, Debug)]
struct Chunk {
    ranks: Ranks,
    members: [Member; WIDTH],
    len: usize,
    /// Upper bound of the free resources of its nodes.
    max_free: PackedResources,
}

impl Chunk {
    const EMPTY: Chunk = Chunk {
        ranks: Ranks::EMPTY,
        members: [Member { free: PackedResources::NOTHING, node: 0 }; WIDTH],
        len: 0,
        max_free: PackedResources::NOTHING,
    };

    fn insert(&mut self, node: u32, entry: &Entry) {
        let at = self.ranks.before(entry.rank);
        self.ranks.insert(at, self.len, entry.rank);
        self.members.copy_within(at..self.len, at + 1);
        self.members[at] = Member { free: entry.free, node };
        self.len += 1;
        self.max_free.widen(entry.free);
    }

    fn remove(&mut self, rank: Rank) {
        let at = self.ranks.before(rank);
        self.ranks.remove(at);
        self.members.copy_within(at + 1..self.len, at);
        self.len -= 1;
    }

    /// Moves the nodes of another chunk, from an index on, to the end of this one.
    fn take(&mut self, other: &mut Chunk, from: usize) {
        let count = other.len - from;
        let end = self.len + other.len - from;
        self.ranks.0[self.len..end].copy_from_slice(&other.ranks.0[from..other.len]);
        self.members[self.len..end].copy_from_slice(&other.members[from..other.len]);
        other.ranks.0[from..].fill(Rank::NONE);
        (self.len, other.len) = (end, other.len - count);
        self.max_free.widen(other.max_free);
    }

    fn recompute_max(&mut self) {
        self.max_free = PackedResources::NOTHING;
        self.members[..self.len].iter().for_each(|member| self.max_free.widen(member.free));
    }
}

/// Consecutive chunks.
#[derive(Clone, Debug)]
struct Block {
    /// For each chunk, a rank that is not below any of its nodes and not above any node of the next
    /// chunk.
    lasts: Ranks,
    #[allow(clippy::vec_box, reason = "chunks are boxed because splitting one moves those behind it")]
    chunks: Vec<Box<Chunk>>,
    /// Upper bound of the free resources of its nodes.
    max_free: PackedResources,
}

impl Block {
    #[allow(clippy::vec_box, reason = "chunks are boxed because splitting one moves those behind it")]
    fn new(chunks: Vec<Box<Chunk>>, lasts: &[Rank]) -> Self {
        let mut block = Block { lasts: Ranks::EMPTY, chunks, max_free: PackedResources::NOTHING };
        block.lasts.0[..lasts.len()].copy_from_slice(lasts);
        block.recompute_max();
        block
    }

    /// Returns the chunk to which a rank belongs.
    fn find(&self, rank: Rank) -> usize {
        self.lasts.before(rank).min(self.chunks.len() - 1)
    }

    fn insert(&mut self, node: u32, entry: &Entry) {
        let at = self.find(entry.rank);
        let chunk = &mut self.chunks[at];
        chunk.insert(node, entry);
        let last = self.lasts.0[at].max(entry.rank);
        self.lasts.0[at] = last;
        self.max_free.widen(entry.free);
        if chunk.len == WIDTH {
            let mut second = Box::new(Chunk::EMPTY);
            second.take(chunk, WIDTH / 2);
            self.lasts.0[at] = chunk.ranks.0[WIDTH / 2 - 1];
            self.lasts.insert(at + 1, self.chunks.len(), last);
            self.chunks.insert(at + 1, second);
        }
    }

    fn remove(&mut self, rank: Rank) {
        let at = self.find(rank);
        self.chunks[at].remove(rank);
        // The upper bound of free resources is not lowered here. The next search that finds it too
        // high corrects it.
        let len = self.chunks[at].len;
        if len >= WIDTH / 4 {
            return;
        }
        // Short chunks are merged with the next, because many short ones are slow to walk.
        if let Some(next) = self.chunks.get(at + 1).filter(|next| len + next.len <= WIDTH / 2) {
            assert!(next.len > 0, "empty chunks are removed");
            let mut next = self.chunks.remove(at + 1);
            self.chunks[at].take(&mut next, 0);
            self.lasts.remove(at);
        } else if len == 0 {
            self.chunks.remove(at);
            self.lasts.remove(at);
        }
    }

    fn recompute_max(&mut self) {
        self.max_free = PackedResources::NOTHING;
        self.chunks.iter().for_each(|chunk| self.max_free.widen(chunk.max_free));
    }
}

/// All nodes in one order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Order {
    /// Rank by node.
    ranks: Vec<Rank>,
    blocks: Vec<Block>,
    /// For each block, a rank that is not below any of its nodes.
    lasts: Vec<Rank>,
}

impl Order {
    /// Moves a node to its current position; `None` removes it from the order.
    pub(crate) fn put(&mut self, node: u32, entry: Option<Entry>) {
        let at = node as usize;
        if self.ranks.len() <= at {
            self.ranks.resize(at + 1, Rank::NONE);
        }
        let old = std::mem::replace(&mut self.ranks[at], entry.map_or(Rank::NONE, |entry| entry.rank));
        if old != Rank::NONE {
            self.remove(old);
        }
        if let Some(entry) = entry {
            self.insert(node, &entry);
        }
    }

    /// Returns the block to which a rank belongs.
    fn find(&self, rank: Rank) -> usize {
        self.lasts.partition_point(|last| *last < rank).min(self.blocks.len() - 1)
    }

    fn insert(&mut self, node: u32, entry: &Entry) {
        if self.blocks.is_empty() {
            self.blocks.push(Block::new(vec![Box::new(Chunk::EMPTY)], &[entry.rank]));
            self.lasts.push(entry.rank);
        }
        let at = self.find(entry.rank);
        let block = &mut self.blocks[at];
        block.insert(node, entry);
        self.lasts[at] = self.lasts[at].max(entry.rank);
        if block.chunks.len() == WIDTH {
            let second = Block::new(block.chunks.split_off(WIDTH / 2), &block.lasts.0[WIDTH / 2..]);
            block.lasts.0[WIDTH / 2..].fill(Rank::NONE);
            let last = std::mem::replace(&mut self.lasts[at], block.lasts.0[WIDTH / 2 - 1]);
            self.lasts.insert(at + 1, last);
            self.blocks.insert(at + 1, second);
        }
    }

    fn remove(&mut self, rank: Rank) {
        let at = self.find(rank);
        self.blocks[at].remove(rank);
        if self.blocks[at].chunks.is_empty() {
            self.blocks.remove(at);
            self.lasts.remove(at);
        }
    }

    /// Returns the rank of a node.
    pub(crate) fn rank(&self, node: u32) -> Rank {
        self.ranks[node as usize]
    }

    /// Calls `found` with every wanted node that may have enough free resources, best first, until
    /// it returns `false`.
    pub(crate) fn search(
        &mut self,
        need: PackedResources,
        wanted: impl Fn(u32) -> bool,
        mut found: impl FnMut(u32, Rank) -> bool,
    ) {
        for block in self.blocks.iter_mut().filter(|b| need.passes(b.max_free)) {
            let mut hit = false;
            for chunk in block.chunks.iter_mut().filter(|c| need.passes(c.max_free)) {
                let mut any = false;
                for (at, member) in chunk.members[..chunk.len].iter().enumerate() {
                    let passes = need.passes(member.free);
                    any |= passes;
                    // Non-short-circuit `&`: a branch for each condition would be mispredicted.
                    if passes & wanted(member.node) && !found(member.node, chunk.ranks.0[at]) {
                        return;
                    }
                }
                if !any {
                    chunk.recompute_max();
                }
                hit |= any;
            }
            if !hit {
                block.recompute_max();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn entry(share: u64, order: u64, cpu: i64, memory: i64) -> Entry {
        Entry {
            rank: Rank::new(share, 0, order),
            free: PackedResources::free(&FreeResources { cpu, memory: memory << 19, pods: 10 }),
        }
    }

    proptest! {
        #[test]
        fn packing_never_rejects_a_fitting_node(free in (-9_i64..1 << 40, -9_i64..1 << 60, -2..9), need in (0_i64..1 << 40, 0_i64..1 << 60)) {
            let free = FreeResources { cpu: free.0, memory: free.1, pods: free.2 };
            let need = FreeResources { cpu: need.0, memory: need.1, pods: 1 };
            prop_assert!(!need.fits(&free) || PackedResources::need(&need).passes(PackedResources::free(&free)));
            prop_assert!(PackedResources::need(&FreeResources::NOTHING).passes(PackedResources::free(&free)));
        }
    }

    proptest! {
        // Each case has thousands of steps.
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        #[cfg_attr(not(optimised), ignore = "slow")]
        fn search_matches_a_linear_scan(
            start in proptest::collection::vec((0_u64..50, 0_i64..20, 0_i64..20), 0..3000),
            changes in proptest::collection::vec((0_usize..3500, 0_u64..50, 0_i64..20, 0_i64..20), 0..3000),
            needs in proptest::collection::vec((0_i64..24, 0_i64..24), 1..20),
        ) {
            let mut all: Vec<Option<Entry>> =
                start.iter().zip(0..).map(|((s, c, m), n)| Some(entry(*s, n, *c, *m))).collect();
            all.resize(3500, None);
            let mut order = Order::default();
            (0..).zip(&all).for_each(|(node, entry)| order.put(node, *entry));
            let mut needs = needs.iter().cycle();
            for (n, (at, share, cpu, memory)) in changes.iter().enumerate() {
                let new = (n % 3 != 0).then(|| entry(*share, *at as u64, *cpu, *memory));
                order.put(u32::try_from(*at).expect("small"), new);
                all[*at] = new;
                // This scan takes most of the time.
                if n % 16 > 0 {
                    continue;
                }
                let (cpu, memory) = needs.next().expect("a cycle");
                let need = PackedResources::need(&FreeResources { cpu: *cpu, memory: *memory << 19, pods: 1 });
                let wanted = |node: u32| node % 7 != 3;
                let there = (0..).zip(&all).filter(|(node, _)| wanted(*node));
                let fitting = there.filter_map(|(_, entry)| entry.filter(|e| need.passes(e.free)));
                let mut expected: Vec<Rank> = fitting.map(|e| e.rank).collect();
                expected.sort();
                expected.truncate(5);
                let mut got = Vec::new();
                order.search(need, wanted, |_, rank| { got.push(rank); got.len() < 5 });
                prop_assert_eq!(got, expected);
            }
        }
    }
}
