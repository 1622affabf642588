//! Quantities and semantic versions, which share their comparisons.

use crate::budget::{Budget, Fault};
use crate::value::{Opaque, Outcome, Val};
use std::cmp::Ordering;
use std::rc::Rc;
use steersman_domain::quantity::Quantity;

const NANO: i128 = 1_000_000_000;

pub(super) const QUANTITY: &[(&str, &str)] = &[
    ("quantity", "string>quantity"),
    ("isQuantity", "string>bool"),
    ("sign", ".quantity>int quantity>int"),
    ("isInteger", ".quantity>bool"),
    ("asInteger", ".quantity>int"),
    ("asApproximateFloat", ".quantity>double"),
    ("add sub", ".quantity,quantity>quantity .quantity,int>quantity"),
    ("isGreaterThan isLessThan", ".quantity,quantity>bool"),
    ("compareTo", ".quantity,quantity>int"),
];

pub(super) fn quantity<'a>(name: &str, arguments: &[Val<'a>], _: &mut Budget) -> Outcome<'a> {
    let integer = |nanos: i128| i64::try_from(nanos / NANO).ok().filter(|_| nanos % NANO == 0);
    Ok(match (name, arguments) {
        ("isQuantity", [Val::Str(text)]) => Val::Bool(nanos(text).is_some()),
        ("quantity", [Val::Str(text)]) => Val::Quantity(Rc::new(nanos(text).ok_or_else(|| {
            let pattern = "^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$";
            Fault::Failed(format!("quantities must match the regular expression '{pattern}'"))
        })?)),
        ("sign", [Val::Quantity(nanos)]) => Val::Int(nanos.signum() as i64),
        ("isInteger", [Val::Quantity(nanos)]) => Val::Bool(integer(**nanos).is_some()),
        ("asInteger", [Val::Quantity(nanos)]) => {
            Val::Int(integer(**nanos).ok_or_else(|| Fault::Failed("cannot convert value to integer".into()))?)
        }
        ("asApproximateFloat", [Val::Quantity(nanos)]) => Val::Double(**nanos as f64 / NANO as f64),
        ("add" | "sub", [Val::Quantity(left), right]) => {
            let right = match right {
                Val::Quantity(nanos) => **nanos,
                Val::Int(units) => i128::from(*units) * NANO,
                _ => return Err(Fault::NoOverload),
            };
            Val::Quantity(Rc::new(if name == "add" { left.saturating_add(right) } else { left.saturating_sub(right) }))
        }
        (_, [Val::Quantity(left), Val::Quantity(right)]) => comparison(name, left.cmp(right)),
        _ => return Err(Fault::NoOverload),
    })
}

/// Parses a quantity into billionths of a unit.
fn nanos(text: &str) -> Option<i128> {
    let decimal = Quantity::parse(text).ok().filter(|_| text.trim() == text)?.amount().quantity();
    let digits = decimal.as_str().trim_end_matches(char::is_alphabetic);
    let suffix = &decimal.as_str()[digits.len()..];
    let power = ["n", "u", "m", "", "k", "M", "G", "T", "P", "E"].iter().position(|known| *known == suffix)?;
    digits.parse::<i128>().ok()?.checked_mul(1000_i128.pow(power as u32))
}

fn comparison<'a>(name: &str, order: Ordering) -> Val<'a> {
    match name {
        "isGreaterThan" => Val::Bool(order.is_gt()),
        "isLessThan" => Val::Bool(order.is_lt()),
        _ => Val::Int(order as i64),
    }
}

pub(super) const SEMVER: &[(&str, &str)] = &[
    ("semver", "string>semver string,bool>semver"),
    ("isSemver", "string>bool string,bool>bool"),
    ("major minor patch", ".semver>int"),
    ("isGreaterThan isLessThan", ".semver,semver>bool"),
    ("compareTo", ".semver,semver>int"),
];

pub(super) fn semver<'a>(name: &str, arguments: &[Val<'a>], _: &mut Budget) -> Outcome<'a> {
    let version = |text| Version::parse(text).ok_or(Fault::NoOverload);
    Ok(match (name, arguments) {
        ("semver" | "isSemver", [Val::Str(text), lenient @ ..]) => {
            let text = if matches!(lenient, [Val::Bool(true)]) { normalize(text) } else { (**text).to_owned() };
            match (name, Version::parse(&text).is_some()) {
                ("isSemver", is_valid) => Val::Bool(is_valid),
                // Build metadata has no part in comparisons.
                (_, true) => Val::Opaque(Opaque::Semver, text.split('+').next().unwrap_or_default().into()),
                (_, false) => return Err(Fault::Failed(format!("invalid semantic version {text:?}"))),
            }
        }
        ("major", [Val::Opaque(Opaque::Semver, text)]) => Val::Int(version(text)?.numbers[0]),
        ("minor", [Val::Opaque(Opaque::Semver, text)]) => Val::Int(version(text)?.numbers[1]),
        ("patch", [Val::Opaque(Opaque::Semver, text)]) => Val::Int(version(text)?.numbers[2]),
        (_, [Val::Opaque(Opaque::Semver, left), Val::Opaque(Opaque::Semver, right)]) => {
            comparison(name, version(left)?.cmp(&version(right)?))
        }
        _ => return Err(Fault::NoOverload),
    })
}

/// A version, with fields in the order of their precedence.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Version<'t> {
    numbers: [i64; 3],
    is_release: bool,
    /// Numbers come before words, as `Ok` comes before `Err`.
    prerelease: Vec<Result<i64, &'t str>>,
}

impl<'t> Version<'t> {
    fn parse(text: &'t str) -> Option<Self> {
        let is_word = |word: &str| !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
        let number = |word: &str| word.parse::<i64>().ok().filter(|number| number.to_string() == word);
        let (text, build) = text.split_once('+').unwrap_or((text, "0"));
        let (core, tag) = text.split_once('-').map_or((text, None), |(core, tag)| (core, Some(tag)));
        let numbers = core.split('.').map(number).collect::<Option<Vec<_>>>()?.try_into().ok()?;
        let prerelease = tag.into_iter().flat_map(|tag| tag.split('.')).map(|word| {
            if word.bytes().all(|byte| byte.is_ascii_digit()) {
                number(word).map(Ok)
            } else {
                is_word(word).then_some(Err(word))
            }
        });
        let prerelease = prerelease.collect::<Option<_>>()?;
        build.split('.').all(is_word).then_some(Version { numbers, is_release: tag.is_none(), prerelease })
    }
}

/// Removes a leading `v` and leading zeros, and adds missing numbers.
fn normalize(text: &str) -> String {
    let text = text.strip_prefix('v').unwrap_or(text);
    let (core, rest) = text.split_at(text.find(['-', '+']).unwrap_or(text.len()));
    let mut numbers: Vec<String> =
        core.split('.').map(|word| word.parse::<u64>().map_or_else(|_| word.to_owned(), |n| n.to_string())).collect();
    if rest.is_empty() && numbers.len() < 3 {
        numbers.resize(3, "0".to_owned());
    }
    numbers.join(".") + rest
}
