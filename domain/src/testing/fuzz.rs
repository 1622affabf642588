//! Mutated inputs for parsers. Tests use seed 0, and `cargo xtask suite fuzz` reruns them with other seeds.

use super::SeededEntropy;
use crate::ports::Entropy as _;
use std::panic::{AssertUnwindSafe, catch_unwind};

const INPUTS_PER_SEED: usize = 500;
/// Bytes that are likely to end a token, or to produce an extreme length field.
const SPECIAL: &[u8] = b"\x00\x01\x7f\x80\xff0179-+.,:/~$\\\"'()[]{}?\n ";

/// Calls a parser with mutated copies of valid inputs.
///
/// # Panics
/// Panics if the parser does, and includes the input in the message.
pub fn fuzz(corpus: &[impl AsRef<[u8]>], parse: impl Fn(&[u8])) {
    let seed = std::env::var("STEERSMAN_FUZZ_SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or(0);
    let entropy = SeededEntropy::new(seed);
    let below = |end: usize| (entropy.random() % end.max(1) as u64) as usize;
    let span = |length: usize| {
        let start = below(length);
        start..length.min(start + 1 + below(1 << below(7)))
    };
    for _ in 0..INPUTS_PER_SEED {
        let mut input = corpus[below(corpus.len())].as_ref().to_vec();
        for _ in 0..=below(1 << below(3)) {
            let other = corpus[below(corpus.len())].as_ref();
            let at = span(input.len());
            let first = at.start..at.end.min(at.start + 1);
            let (replaced, new) = match below(7) {
                0 => (first, vec![entropy.random() as u8]),
                1 | 2 => (first, vec![SPECIAL[below(SPECIAL.len())]]),
                3 => (at.clone(), vec![SPECIAL[below(SPECIAL.len())]; at.len()]),
                4 => (at, Vec::new()),
                5 => (at.clone(), input[at].repeat(2 + below(1 << below(9)))),
                _ => (at, other[span(other.len())].to_vec()),
            };
            input.splice(replaced, new);
        }
        let is_survived = catch_unwind(AssertUnwindSafe(|| parse(&input))).is_ok();
        assert!(is_survived, "seed {seed}: b\"{}\"", input.escape_ascii());
    }
}
