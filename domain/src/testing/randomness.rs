//! Conformance suite for randomness.

use crate::ports::Entropy;
use std::collections::BTreeSet;

/// The number of random values to draw. Each has 64 bits, so a duplicate means that the source is broken.
const DRAWS: usize = 1000;

/// Runs all cases.
///
/// # Panics
/// Panics if the numbers are not random enough for names and IDs.
pub fn conformance(entropy: &dyn Entropy) {
    let numbers: BTreeSet<u64> = (0..DRAWS).map(|_| entropy.random()).collect();
    assert_eq!(numbers.len(), DRAWS, "a number came twice");
    for bit in 0..64 {
        let set = numbers.iter().filter(|number| *number >> bit & 1 == 1).count();
        assert!((DRAWS / 4..DRAWS * 3 / 4).contains(&set), "bit {bit} is set in {set} of {DRAWS} numbers");
    }
    let ids: BTreeSet<_> = (0..DRAWS).map(|_| entropy.uid()).collect();
    assert_eq!(ids.len(), DRAWS, "an id came twice");
    for id in &ids {
        let parts: Vec<usize> = id.as_str().split('-').map(str::len).collect();
        assert_eq!(parts, [8, 4, 4, 4, 12], "{id} is no UUID");
    }
}
