//! The links that partitions of the network block.

use std::collections::BTreeSet;

/// Blocked links, as sender and receiver.
type Links = BTreeSet<(usize, usize)>;

/// Returns the blocked connections for two partitions without contact, or with contact in only one
/// direction.
pub(crate) fn partition(ids: &[usize], side: &BTreeSet<usize>, symmetric: bool) -> Links {
    let pairs = ids.iter().flat_map(|from| ids.iter().map(move |to| (*from, *to)));
    let crossing = pairs.filter(|(from, to)| side.contains(from) != side.contains(to));
    crossing.filter(|(from, _)| symmetric || side.contains(from)).collect()
}

/// Returns the blocked connections for two partitions with one member that reaches all others.
pub(crate) fn bridge(ids: &[usize], side: &BTreeSet<usize>, between: usize) -> Links {
    partition(ids, side, true).into_iter().filter(|(from, to)| *from != between && *to != between).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_are_isolated_and_a_bridge_reaches_all() {
        let ids = [1, 2, 3, 4, 5];
        let side = BTreeSet::from([1, 2]);
        let links = partition(&ids, &side, true);
        assert_eq!((links.len(), links.contains(&(1, 3)), links.contains(&(3, 1))), (12, true, true));
        let links = partition(&ids, &side, false);
        assert_eq!((links.len(), links.contains(&(1, 3)), links.contains(&(3, 1))), (6, true, false));
        let links = bridge(&ids, &side, 3);
        assert_eq!((links.len(), links.contains(&(1, 3)), links.contains(&(1, 4))), (8, false, true));
    }
}
