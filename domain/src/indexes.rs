//! Sets of indexes in the format of an indexed Job's status: `0,2-5,9`.

use std::collections::BTreeSet;
use std::fmt;

/// A set of indexes, stored as ranges to save memory when it is dense.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Indexes(Vec<(i32, i32)>);

/// An error returned when a string is not a valid set of indexes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid index or range {part:?}: list indexes in ascending order, such as 0,2-5,9")]
pub struct IndexesError {
    part: String,
}

impl Indexes {
    /// Parses indexes and ranges in ascending order. An empty string is the empty set.
    ///
    /// # Errors
    /// Fails if a part is invalid or is not greater than the previous one.
    pub fn parse(text: &str) -> Result<Self, IndexesError> {
        let mut ranges: Vec<(i32, i32)> = Vec::new();
        for part in text.split(',').filter(|_| !text.is_empty()) {
            let invalid = || IndexesError { part: part.to_owned() };
            let number = |text: &str| text.parse::<i32>().ok().filter(|n| *n >= 0);
            let (first, last) = part.split_once('-').unwrap_or((part, part));
            let (first, last) = number(first).zip(number(last)).ok_or_else(invalid)?;
            if first > last || ranges.last().is_some_and(|(_, before)| *before >= first) {
                return Err(invalid());
            }
            ranges.push((first, last));
        }
        Ok(Indexes::from_ranges(ranges))
    }

    /// Creates a set from sorted, disjoint ranges and merges adjacent ones.
    fn from_ranges(ranges: Vec<(i32, i32)>) -> Self {
        let mut joined: Vec<(i32, i32)> = Vec::with_capacity(ranges.len());
        for (first, last) in ranges {
            match joined.last_mut() {
                Some((_, before)) if i64::from(*before) + 1 >= i64::from(first) => *before = last.max(*before),
                _ => joined.push((first, last)),
            }
        }
        Indexes(joined)
    }

    /// Returns the set with more indexes added.
    #[must_use]
    pub fn with(&self, more: &BTreeSet<i32>) -> Self {
        let mut ranges: Vec<(i32, i32)> = self.0.iter().copied().chain(more.iter().map(|i| (*i, *i))).collect();
        ranges.sort_unstable();
        Indexes::from_ranges(ranges)
    }

    /// Returns the set with only the indexes below `end`.
    #[must_use]
    pub fn below(&self, end: i32) -> Self {
        let ranges = self.0.iter().filter(|(first, _)| *first < end);
        Indexes(ranges.map(|(first, last)| (*first, (*last).min(end - 1))).collect())
    }

    /// Returns whether the set contains the index.
    pub fn contains(&self, index: i32) -> bool {
        let at = self.0.partition_point(|(first, _)| *first <= index);
        at.checked_sub(1).is_some_and(|at| self.0[at].1 >= index)
    }

    /// Returns the number of indexes.
    pub fn len(&self) -> i32 {
        let total: i64 = self.0.iter().map(|(first, last)| i64::from(*last) - i64::from(*first) + 1).sum();
        i32::try_from(total).unwrap_or(i32::MAX)
    }

    /// Returns whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the largest index.
    pub fn last(&self) -> Option<i32> {
        self.0.last().map(|(_, last)| *last)
    }

    /// Iterates over all indexes in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = i32> + '_ {
        self.0.iter().flat_map(|(first, last)| *first..=*last)
    }
}

impl fmt::Display for Indexes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (first, last)) in self.0.iter().enumerate() {
            let comma = if at > 0 { "," } else { "" };
            match last - first {
                0 => write!(f, "{comma}{first}")?,
                // Like Kubernetes, writes two adjacent indexes separately.
                1 => write!(f, "{comma}{first},{last}")?,
                _ => write!(f, "{comma}{first}-{last}")?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn parse_errors_name_the_invalid_part() {
        for (text, part) in [("a", "a"), ("1,", ""), ("3-1", "3-1"), ("1-3,2", "2"), ("-1", "-1"), ("1,1", "1")] {
            assert_eq!(Indexes::parse(text), Err(IndexesError { part: part.into() }), "{text}");
        }
        assert_eq!(Indexes::parse("").map(|i| i.len()), Ok(0));
        assert_eq!(Indexes::parse("0-2147483647").map(|i| i.len()), Ok(i32::MAX));
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn behaves_like_a_set(
            parts in prop::collection::vec(prop::collection::btree_set(0i32..60, 0..20), 1..5),
            end in 0i32..70,
        ) {
            let mut set = BTreeSet::new();
            let mut indexes = Indexes::default();
            for part in &parts {
                set.extend(part.iter().copied());
                indexes = indexes.with(part);
            }
            prop_assert!(indexes.iter().eq(set.iter().copied()));
            prop_assert_eq!(indexes.len() as usize, set.len());
            prop_assert_eq!(indexes.last(), set.last().copied());
            prop_assert!((0..70).all(|n| indexes.contains(n) == set.contains(&n)));
            prop_assert_eq!(Indexes::parse(&indexes.to_string()), Ok(indexes.clone()));
            prop_assert!(indexes.below(end).iter().eq(set.iter().copied().filter(|n| *n < end)));
        }
    }
}
