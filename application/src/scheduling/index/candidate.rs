//! Feasible nodes with their scores.

use super::order::Rank;
use std::cmp::Reverse;
use steersman_domain::ports::MAX_SCORES;

/// A feasible node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate {
    pub(crate) total: i64,
    pub(crate) rank: Rank,
    pub(crate) node: u32,
    /// One byte per score, packed into integers: bytes written one by one are slow to read back as
    /// a whole.
    scores: PackedScores,
}

/// One byte per score, in the order of the profile.
pub(crate) type PackedScores = [u64; 2];

const _: () = assert!(MAX_SCORES == 16, "one byte per score");

impl Candidate {
    /// Creates a candidate with the scores that depend on the node object alone, and their weighted
    /// sum.
    pub(crate) fn new(node: u32, rank: Rank, total: i64, scores: PackedScores) -> Self {
        Candidate { total, rank, node, scores }
    }

    /// Returns the sort key of the candidate: greater is better.
    pub(crate) fn sort_key(&self) -> (i64, Reverse<Rank>) {
        (self.total, Reverse(self.rank))
    }

    /// Returns the scores, in the order of the profile.
    pub(crate) fn scores(&self) -> [u8; MAX_SCORES] {
        let mut bytes = [0; MAX_SCORES];
        bytes[..8].copy_from_slice(&self.scores[0].to_le_bytes());
        bytes[8..].copy_from_slice(&self.scores[1].to_le_bytes());
        bytes
    }

    /// Adds a score. Its byte must still be 0.
    pub(crate) fn add(&mut self, index: usize, points: i64, weight: i64) {
        let points = points.clamp(0, 100);
        self.scores[index / 8 % 2] |= points.unsigned_abs() << (index % 8 * 8);
        self.total += points * weight;
    }
}

/// Packs scores into integers.
pub(crate) fn pack_scores(scores: [u8; MAX_SCORES]) -> PackedScores {
    let word = |bytes: Option<&[u8; 8]>| bytes.map_or(0, |bytes| u64::from_le_bytes(*bytes));
    [word(scores.first_chunk()), word(scores.last_chunk())]
}

/// Returns the best candidate.
pub(crate) fn best(candidates: &[Candidate]) -> Option<&Candidate> {
    candidates.iter().max_by_key(|c| c.sort_key())
}
