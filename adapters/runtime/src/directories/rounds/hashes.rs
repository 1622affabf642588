//! The hashes of the blocks of one file.
//!
//! Both ends of a round hold those of a whole volume in memory. A map with an entry for each block would need about three
//! times the size of the hashes, so each entry has a group of neighbouring blocks.

use crate::directories::budget::Budget;
use std::collections::BTreeMap;
use std::io;
use std::num::NonZeroU128;
use std::ops::Range;

/// The number of blocks in a group. A larger one would waste memory on a file whose blocks are scattered.
const GROUP: u64 = 32;
/// The number of hashes for which the first allocation of a group has room.
const SMALL_FILE_BLOCKS: usize = 4;

/// The memory for a group, with its place in the map.
const GROUP_BYTES: usize = GROUP as usize * size_of::<Option<BlockHash>>() + 96;

pub(super) type BlockHash = NonZeroU128;

/// The hashes of a file by the index of the block. Blocks of zeros have none, so a hole of any size costs nothing.
#[derive(Debug, Default)]
pub(super) struct Hashes {
    /// The groups by the index of their first block.
    groups: BTreeMap<u64, Vec<Option<BlockHash>>>,
}

fn start_of_group(index: u64) -> u64 {
    index - index % GROUP
}

impl Hashes {
    /// Sets the hash of a block, and returns its former one.
    pub(super) fn insert(&mut self, index: u64, hash: BlockHash, budget: &Budget<'_>) -> io::Result<Option<BlockHash>> {
        let group = self.groups.entry(start_of_group(index)).or_default();
        let place = (index % GROUP) as usize;
        // Most files are small, and their few hashes count with their node.
        let is_counted = |length: usize| length > 0 && (index >= GROUP || length > SMALL_FILE_BLOCKS);
        if !is_counted(group.len()) && is_counted(place + 1) {
            budget.take(GROUP_BYTES)?;
        }
        if group.len() <= place {
            group.resize(place + 1, None);
        }
        Ok(group[place].replace(hash))
    }

    /// Forgets the hashes of some blocks. Returns the indexes of those that had one.
    pub(super) fn remove(&mut self, blocks: Range<u64>) -> Vec<u64> {
        let mut removed = Vec::new();
        for (start, group) in self.groups.range_mut(start_of_group(blocks.start)..blocks.end) {
            for (place, hash) in group.iter_mut().enumerate() {
                let index = start + place as u64;
                if blocks.contains(&index) && hash.take().is_some() {
                    removed.push(index);
                }
            }
        }
        removed
    }

    /// Forgets the hashes from the block with this index on.
    pub(super) fn truncate(&mut self, end: u64) {
        drop(self.groups.split_off(&end));
        if let Some(last) = self.groups.get_mut(&start_of_group(end)) {
            last.truncate((end % GROUP) as usize);
        }
    }

    /// Returns the index and the hash of each block that has one, in order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u64, BlockHash)> {
        self.groups.iter().flat_map(|(start, group)| {
            group.iter().enumerate().filter_map(move |(place, hash)| hash.map(|hash| (start + place as u64, hash)))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INDEXES: [u64; 8] = [0, 1, GROUP - 1, GROUP, GROUP + 5, 3 * GROUP + 1, 4 * GROUP, 1 << 50];

    fn filled() -> Hashes {
        let mut hashes = Hashes::default();
        for index in INDEXES.into_iter().rev() {
            assert_eq!(hashes.insert(index, BlockHash::MIN, &Budget::unlimited()).unwrap(), None);
            assert_eq!(hashes.insert(index, BlockHash::MAX, &Budget::unlimited()).unwrap(), Some(BlockHash::MIN));
        }
        hashes
    }

    fn indexes(hashes: &Hashes) -> Vec<u64> {
        hashes.iter().map(|(index, _)| index).collect()
    }

    #[test]
    fn only_the_named_blocks_are_forgotten_at_any_border_of_a_group() {
        for end in 0..5 * GROUP {
            let mut hashes = filled();
            hashes.truncate(end);
            let kept: Vec<u64> = INDEXES.into_iter().filter(|index| *index < end).collect();
            assert_eq!(indexes(&hashes), kept, "truncated at {end}");
            for start in 0..=end {
                let mut hashes = filled();
                let (removed, kept): (Vec<u64>, Vec<u64>) =
                    INDEXES.into_iter().partition(|index| (start..end).contains(index));
                assert_eq!(hashes.remove(start..end), removed, "{start}..{end}");
                assert_eq!(indexes(&hashes), kept, "{start}..{end}");
            }
        }
    }
}
