//! Near misses: names and labels that almost match, and are probably what the user has meant.

use steersman_domain::{Map, Str};

/// The number of wrong, missing, extra or swapped letters that still counts as a typing mistake.
const MAX_TYPOS: usize = 2;
/// A word needs this many letters for each typing mistake. Otherwise all short words would resemble each other.
const LETTERS_PER_TYPO: usize = 3;

/// The number of letters between the first and the last mistake. Counting mistakes takes the square of it.
const MAX_SPAN: usize = 24;

/// How far a name or a label is from the wanted one. The variants are in order, the nearest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Distance {
    /// The words differ by this number of typing mistakes, apart from their case and their separators.
    Typos(usize),
    /// One word is the other with a prefix or a suffix, like `web` and `web-v2`.
    Affix,
    /// A label has the wanted value under an unrelated key.
    OtherKey,
    /// A label has the wanted key with an unrelated value.
    OtherValue,
    /// No label has the wanted key or the wanted value.
    NoLabel,
}

/// The way in which some labels miss a selector.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Miss {
    distance: Distance,
    description: String,
}

/// Something with labels that a selector may have been meant for.
pub(crate) struct Candidate<'a, T> {
    pub(crate) owner: T,
    pub(crate) labels: &'a Map<Str>,
}

/// The candidate that comes closest to a selector.
pub(crate) struct NearMiss<T> {
    pub(crate) owner: T,
    /// What the owner has, such as `app=wbe instead of app=web`.
    pub(crate) has: String,
}

/// Returns the known word that was most likely meant. Of equally near words, it takes the first in the alphabet.
pub(crate) fn name<'a>(wanted: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let near = known.into_iter().filter_map(|word| Some((distance(wanted, word)?, word)));
    let (_, nearest) = near.min()?;
    Some(nearest)
}

/// Returns whether two different words are equal but for typing mistakes.
pub(crate) fn is_typo(wanted: &str, other: &str) -> bool {
    wanted != other && matches!(distance(wanted, other), Some(Distance::Typos(_)))
}

/// Returns whether two words differ by several letters. `DB_HOST` and `DB_PORT` do, and neither is meant for the other.
pub(crate) fn has_several_typos(wanted: &str, other: &str) -> bool {
    matches!(distance(wanted, other), Some(Distance::Typos(2..)))
}

/// Returns the nearest of the candidates that meet all entries of a selector but one. Of equally near candidates, it
/// takes the first.
pub(crate) fn labels<'a, T>(
    selector: &Map<Str>,
    candidates: impl IntoIterator<Item = Candidate<'a, T>>,
) -> Option<NearMiss<T>> {
    let near = candidates.into_iter().filter_map(|it| Some((miss(selector, it.labels)?, it.owner)));
    let (nearest, owner) = near.min_by_key(|(miss, _)| miss.distance)?;
    Some(NearMiss { owner, has: nearest.description })
}

/// Keeps the candidates that meet a condition, unless none does.
pub(crate) fn prefer<T>(candidates: &mut Vec<T>, condition: impl Fn(&T) -> bool) {
    if candidates.iter().any(&condition) {
        candidates.retain(condition);
    }
}

/// Returns labels in the form of a selector, such as `app=web,tier=front`.
pub(crate) fn text(labels: &Map<Str>) -> String {
    let entries: Vec<String> = labels.iter().map(|(key, value)| format!("{key}={value}")).collect();
    entries.join(",")
}

/// Returns how labels miss a selector, if they miss exactly one of its entries and seem related to it.
fn miss(selector: &Map<Str>, labels: &Map<Str>) -> Option<Miss> {
    let mut unmet = selector.iter().filter(|(key, value)| labels.get(key) != Some(value));
    let (key, value) = unmet.next()?;
    if unmet.next().is_some() {
        return None;
    }
    // If other entries of the selector match, the labels are related however different the remaining one is.
    let others_match = selector.len() > 1;
    let mut misses = Vec::new();
    for (own_key, own_value) in labels.iter() {
        let distance = if own_key == key {
            match distance(value, own_value) {
                Some(distance) => distance,
                None if others_match => Distance::OtherValue,
                None => continue,
            }
        } else if own_value == value {
            distance(key, own_key).unwrap_or(Distance::OtherKey)
        } else {
            continue;
        };
        misses.push(Miss { distance, description: format!("{own_key}={own_value} instead of {key}={value}") });
    }
    if others_match {
        misses.push(Miss { distance: Distance::NoLabel, description: format!("no label {key}={value}") });
    }
    misses.into_iter().min()
}

/// Returns how far two words are apart, if one can be a mistake for the other.
fn distance(wanted: &str, other: &str) -> Option<Distance> {
    let wanted = normalized(wanted);
    let other = normalized(other);
    if adds_affix(&wanted, &other) || adds_affix(&other, &wanted) {
        return Some(Distance::Affix);
    }
    // Comparing the lengths is much cheaper than counting the mistakes, and rules out most words.
    if wanted.len().abs_diff(other.len()) > MAX_TYPOS {
        return None;
    }
    let typos = typos(wanted.as_bytes(), other.as_bytes())?;
    if typos > MAX_TYPOS || typos * LETTERS_PER_TYPO > wanted.len().max(other.len()) {
        return None;
    }
    Some(Distance::Typos(typos))
}

/// Counts the typing mistakes between two words, unless they are too far apart to be cheap to count.
fn typos(one: &[u8], other: &[u8]) -> Option<usize> {
    let start = one.iter().zip(other).take_while(|(one, other)| one == other).count();
    let end =
        one[start..].iter().rev().zip(other[start..].iter().rev()).take_while(|(one, other)| one == other).count();
    let [one, other] = [one, other].map(|word| String::from_utf8_lossy(&word[start..word.len() - end]));
    (one.len().max(other.len()) <= MAX_SPAN).then(|| strsim::osa_distance(&one, &other))
}

/// Returns a word in lower case, with a hyphen for each separator.
fn normalized(word: &str) -> String {
    word.to_lowercase().replace(['_', '.', '/'], "-")
}

fn adds_affix(long: &str, short: &str) -> bool {
    long.starts_with(&format!("{short}-")) || long.ends_with(&format!("-{short}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Map<Str> {
        let entries = text.split(',').filter_map(|entry| entry.split_once('='));
        entries.map(|(key, value)| (key, Str::from(value))).collect()
    }

    #[test]
    fn a_typo_is_nearer_than_an_affix_and_short_words_are_not_alike() {
        assert_eq!(name("config", ["config-v2", "cnofig", "other"]), Some("cnofig"));
        assert_eq!(name("config", ["config-v2", "other"]), Some("config-v2"));
        assert_eq!(name("DB_HOST", ["db-hose", "db.host"]), Some("db.host"));
        assert_eq!(name("db", ["dc"]), None);
    }

    #[test]
    fn labels_are_ranked_by_how_they_miss_the_selector() {
        let selector = parse("app=web,tier=front");
        let nearest_first = [
            ("app=web,tier=fornt", "tier=fornt instead of tier=front"),
            ("app=web,tier=front-v2", "tier=front-v2 instead of tier=front"),
            ("app=web,layer=front", "layer=front instead of tier=front"),
            ("app=web,tier=database", "tier=database instead of tier=front"),
            ("app=web", "no label tier=front"),
        ];
        let all = nearest_first.map(|(text, _)| parse(text));
        for (rank, (_, expected)) in nearest_first.into_iter().enumerate() {
            let farthest_first = all[rank..].iter().rev().map(|labels| Candidate { owner: (), labels });
            assert_eq!(labels(&selector, farthest_first).expect("a near miss").has, expected);
        }
    }

    #[test]
    fn unrelated_labels_are_no_near_miss() {
        assert_eq!(miss(&parse("app=web"), &parse("app=database")), None);
        assert_eq!(miss(&parse("app=web,tier=front"), &parse("app=wbe,tier=fornt")), None);
    }
}
