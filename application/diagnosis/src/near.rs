//! Near misses: names and labels that almost match.

use steersman_domain::{Map, Str};

/// Returns how far two words are apart, if one can be a mistake for the other.
fn distance(wanted: &str, other: &str) -> Option<usize> {
    let plain = |word: &str| word.to_lowercase().replace(['_', '.', '/'], "-");
    let wanted = plain(wanted);
    let other = plain(other);
    let extends =
        |long: &str, short: &str| long.starts_with(&format!("{short}-")) || long.ends_with(&format!("-{short}"));
    if extends(&wanted, &other) || extends(&other, &wanted) {
        return Some(3);
    }
    let edits = (wanted.len().abs_diff(other.len()) <= 2).then(|| strsim::osa_distance(&wanted, &other))?;
    (edits <= 2 && edits * 3 <= wanted.len().max(other.len())).then_some(edits)
}

/// Returns the word that was most likely meant.
pub(crate) fn name<'a>(wanted: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let near = known.into_iter().filter_map(|other| Some((distance(wanted, other)?, other)));
    near.min().map(|(_, other)| other)
}

/// Returns labels as a selector is written.
pub(crate) fn text(labels: &Map<Str>) -> String {
    labels.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(",")
}

/// Finds the labels that miss a selector by one of its entries. Returns their owner, and what they have instead.
pub(crate) fn labels<'a, T>(
    selector: &Map<Str>,
    all: impl IntoIterator<Item = (T, &'a Map<Str>)>,
) -> Option<(T, String)> {
    let miss = |labels: &Map<Str>| {
        let mut unmet = selector.iter().filter(|(key, value)| labels.get(key) != Some(value));
        let (key, value) = unmet.next().filter(|_| unmet.next().is_none())?;
        let near = labels.iter().filter_map(|(own_key, own_value)| {
            let apart = match (own_key == key, own_value == value) {
                (true, _) => distance(value, own_value).or((selector.len() > 1).then_some(5))?,
                (_, true) => distance(key, own_key).unwrap_or(4),
                _ => return None,
            };
            Some((apart, format!("{own_key}={own_value} instead of {key}={value}")))
        });
        near.min().or_else(|| (selector.len() > 1).then(|| (6, format!("no label {key}={value}"))))
    };
    let near = all.into_iter().filter_map(|(owner, labels)| Some((miss(labels)?, owner)));
    near.min_by_key(|((apart, _), _)| *apart).map(|((_, instead), owner)| (owner, instead))
}
