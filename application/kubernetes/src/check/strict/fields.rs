//! The rules of `rules.tsv`, each for single fields of a type.

use super::{Violation, is_empty, items, violation};
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv6Addr;
use std::sync::LazyLock;
use steersman_domain::validate::FieldErrorKind::{Duplicate, Invalid, NotSupported, Required};
use steersman_domain::{Cidr, KubernetesVersion, names};

/// The words of each rule, and its fields, by type.
static RULES: LazyLock<BTreeMap<&str, Vec<[Vec<&str>; 2]>>> = LazyLock::new(|| {
    let mut rules = BTreeMap::<_, Vec<_>>::new();
    for line in include_str!("rules.tsv").lines().filter(|line| !line.starts_with('#')) {
        let [rule, type_name, fields] = line.split('\t').collect::<Vec<_>>()[..] else {
            panic!("three columns: {line}")
        };
        rules.entry(type_name).or_default().push([rule, fields].map(|words| words.split(' ').collect()));
    }
    rules
});

/// Returns the words of a rule without `since MINOR` or `before MINOR`, if it holds in a version.
fn in_version<'a>(rule: &'a [&'static str], version: KubernetesVersion) -> Option<&'a [&'static str]> {
    let has_reached = |minor: &str| version.minor() >= minor.parse::<u16>().expect("a minor version");
    match rule {
        ["since", minor, rest @ ..] => has_reached(minor).then_some(rest),
        ["before", minor, rest @ ..] => (!has_reached(minor)).then_some(rest),
        _ => Some(rule),
    }
}

pub(super) fn check(version: KubernetesVersion, type_name: &str, map: &Map<String, Value>) -> Vec<Violation> {
    let value = |field: &str| map.get(field).unwrap_or(&Value::Null);
    let mut found = Vec::new();
    for [rule, fields] in RULES.get(type_name).into_iter().flatten() {
        let Some(rule) = in_version(rule, version) else { continue };
        if rule[0] != "either" {
            found.extend(fields.iter().filter_map(|field| check_field(rule, field, value(field))));
        } else if fields.iter().filter(|field| !is_empty(value(field))).count() != 1 {
            found.push(violation(Invalid, "", &format!("must specify exactly one of: {}", fields.join(", "))));
        }
    }
    found
}

/// Checks the rule `filled`: a field may be missing, but not empty.
pub(super) fn check_given(type_name: &str, map: &Map<String, Value>) -> Vec<Violation> {
    let rules = RULES.get(type_name).into_iter().flatten().filter(|[rule, _]| rule[0] == "filled");
    let is_given_empty = |field: &&&str| map.get(**field).is_some_and(|value| !value.is_null() && is_empty(value));
    let empty = rules.flat_map(|[_, fields]| fields).filter(is_given_empty);
    empty.map(|field| violation(Invalid, field, "must not be empty: omit the field for its default")).collect()
}

fn check_field(rule: &[&str], field: &str, value: &Value) -> Option<Violation> {
    let text = value.as_str().unwrap_or_default();
    let invalid = |detail: &str| Some(violation(Invalid, field, detail));
    match rule {
        ["required"] => is_empty(value).then(|| violation(Required, field, "")),
        _ if is_empty(value) => None,
        ["label"] => invalid(&names::label(text).err()?),
        ["subdomain"] => invalid(&names::subdomain(text).err()?),
        ["qualified"] => invalid(&names::qualified_name(text).err()?),
        ["segment"] => invalid(&names::path_segment(text).err()?),
        ["header"] if !text.bytes().all(|byte| byte == b'-' || byte.is_ascii_alphanumeric()) => {
            invalid("a valid HTTP header must consist of alphanumeric characters or '-'")
        }
        ["relative"] if text.starts_with('/') => invalid("must be a relative path"),
        ["relative" | "descending"] if text.split('/').any(|part| part == "..") => invalid("must not contain '..'"),
        ["range", min, max] if !(min.parse().ok()?..=max.parse().ok()?).contains(&value.as_i64()?) => {
            invalid(&format!("must be between {min} and {max}, inclusive"))
        }
        ["among", supported @ ..] if !supported.contains(&text) => {
            Some(violation(NotSupported, field, &format!("supported values: \"{}\"", supported.join("\", \""))))
        }
        ["network"] => {
            let mut ranges = items(value).chain([value]).filter_map(Value::as_str);
            invalid(ranges.find_map(ambiguity)?)
        }
        ["unique", keys @ ..] => {
            let mut seen = BTreeSet::new();
            let index = items(value)
                .position(|item| !seen.insert(Vec::from_iter(keys.iter().map(|key| item[key].as_str()))))?;
            Some(violation(Duplicate, &format!("{field}[{index}].{}", keys[0]), ""))
        }
        _ => None,
    }
}

/// Returns why programs may read a CIDR range in different ways.
fn ambiguity(range: &str) -> Option<&'static str> {
    let range = range.trim();
    // A mapped address is refused even if the prefix length is invalid.
    let (address, _) = range.split_once('/')?;
    if address.parse::<Ipv6Addr>().is_ok_and(|address| address.to_ipv4_mapped().is_some()) {
        return Some("must not have an IPv4-mapped IPv6 address");
    }
    Cidr::parse_lenient(range)?.has_host_bits().then_some("must not have bits set beyond the prefix length")
}

#[test]
fn the_table_names_fields_that_exist() {
    let schema = crate::schema::schema();
    for (name, rules) in &*RULES {
        let known = schema.get(schema.named(name).expect(name));
        assert!(rules.iter().flat_map(|[_, fields]| fields).all(|field| known.field(field).is_some()), "{name}");
    }
}
