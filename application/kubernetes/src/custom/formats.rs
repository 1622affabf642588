//! The formats of strings and numbers that Kubernetes validates. It ignores all others.

use super::structural::Type;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use std::net::{Ipv4Addr, Ipv6Addr};
use steersman_domain::{Cidr, names};

/// Returns whether a text has a format.
pub(super) fn matches(format: &str, text: &str) -> bool {
    match format {
        "date-time" | "datetime" => is_date_time(text),
        "date" => is_date(text),
        "duration" => is_duration(text),
        "byte" => STANDARD.decode(text).is_ok(),
        "ipv4" => text.parse::<Ipv4Addr>().is_ok(),
        "ipv6" => text.parse::<Ipv6Addr>().is_ok(),
        "cidr" => Cidr::parse_lenient(text).is_some(),
        "mac" => is_mac(text),
        "hostname" => is_hostname(text),
        "uri" => is_uri(text),
        "email" => text.rsplit_once('@').is_some_and(|(user, host)| !user.is_empty() && !host.is_empty()),
        "uuid" => is_uuid(text, None),
        "uuid3" | "uuid4" | "uuid5" => is_uuid(text, format.bytes().last()),
        "bsonobjectid" => is_hex(text, 24),
        "hexcolor" => [3, 6].into_iter().any(|digits| is_hex(text.strip_prefix('#').unwrap_or(text), digits)),
        "k8s-short-name" => names::label(text).is_ok(),
        "k8s-long-name" => names::subdomain(text).is_ok(),
        _ => true,
    }
}

/// Returns whether a value is within the range of a numeric format. `int64` and `double` hold every value of their type.
pub(super) fn holds_number(ty: Type, format: &str, value: &Value) -> bool {
    match (ty, format) {
        (Type::Integer, "int32") => value.as_i64().is_some_and(|number| i32::try_from(number).is_ok()),
        (Type::Number, "float") => value.as_f64().is_some_and(|number| (number as f32).is_finite()),
        _ => true,
    }
}

fn is_hex(text: &str, digits: usize) -> bool {
    text.len() == digits && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn is_date(text: &str) -> bool {
    text.len() == 10 && text.parse::<jiff::civil::Date>().is_ok()
}

fn is_date_time(text: &str) -> bool {
    let has_seconds = text.get(16..17) == Some(":") && !text.contains([' ', '[']);
    has_seconds && text.get(..10).is_some_and(is_date) && text.parse::<jiff::Timestamp>().is_ok()
}

/// Kubernetes accepts Go's durations, and any text with a number and a unit in it, such as `1 day`.
fn is_duration(text: &str) -> bool {
    const UNITS: [&str; 11] = ["ns", "us", "µs", "ms", "s", "m", "h", "hr", "d", "w", "wk"];
    const WORDS: [&str; 8] = ["nano", "micro", "milli", "sec", "min", "hour", "day", "week"];
    let is_unit = |rest: &str| {
        let unit = rest.trim_start().split(|c: char| !c.is_alphabetic()).next().unwrap_or_default().to_lowercase();
        UNITS.contains(&unit.as_str()) || WORDS.iter().any(|word| unit.starts_with(word))
    };
    text == "0" || text.split(|c: char| c.is_ascii_digit()).skip(1).any(is_unit)
}

fn is_mac(text: &str) -> bool {
    [(':', 2), ('-', 2), ('.', 4)].into_iter().any(|(separator, digits)| {
        let groups = text.split(separator);
        matches!(groups.clone().count() * digits, 12 | 16 | 40) && groups.clone().all(|group| is_hex(group, digits))
    })
}

fn is_hostname(text: &str) -> bool {
    let is_label = |label: &str| {
        let is_inside = |c: char| c.is_alphanumeric() || c == '-';
        (1..=63).contains(&label.len())
            && label.chars().all(is_inside)
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    text.len() <= 255 && text.split('.').all(is_label)
}

/// Accepts an absolute URI or an absolute path.
fn is_uri(text: &str) -> bool {
    let is_scheme = |scheme: &str| {
        scheme.starts_with(|c: char| c.is_ascii_alphabetic())
            && scheme.chars().all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c))
    };
    !text.contains(char::is_control)
        && (text.starts_with('/') || text.split_once(':').is_some_and(|(scheme, _)| is_scheme(scheme)))
}

fn is_uuid(text: &str, version: Option<u8>) -> bool {
    let digits = text.replace('-', "");
    is_hex(&digits, 32) && text.len() <= 36 && version.is_none_or(|version| digits.as_bytes()[12] == version)
}
