//! Durations, times, numbers and names as Go and Kubernetes write them.

use jiff::Timestamp;
use jiff::civil::Date;
use jiff::tz::TimeZone;

pub(crate) const SECOND: i64 = 1_000_000_000;

/// Parses a duration such as `1h30m` or `-1.5s` into nanoseconds.
pub(crate) fn duration(text: &str) -> Option<i64> {
    sum_of_units(text, |unit| match unit {
        "ns" => Some(1),
        "us" | "µs" | "μs" => Some(1000),
        "ms" => Some(1_000_000),
        "s" => Some(SECOND),
        "m" => Some(60 * SECOND),
        "h" => Some(3600 * SECOND),
        _ => None,
    })
}

/// Parses a string of the schema format `duration`, which also allows `2d` and `1 week`.
pub(crate) fn schema_duration(text: &str) -> Option<i64> {
    const WORDS: [(&[&str], &str, i64); 8] = [
        (&["ns"], "nano", 1),
        (&["us", "µs"], "micro", 1000),
        (&["ms"], "milli", 1_000_000),
        (&["s"], "sec", SECOND),
        (&["m"], "min", 60 * SECOND),
        (&["h", "hr"], "hour", 3600 * SECOND),
        (&["d"], "day", 86_400 * SECOND),
        (&["w", "wk"], "week", 604_800 * SECOND),
    ];
    duration(text).or_else(|| {
        let text = text.to_lowercase().replace(' ', "");
        sum_of_units(text.trim_start_matches(['p', 't']), |unit| {
            let unit = unit.trim_end_matches('t');
            WORDS.iter().find(|(short, long, _)| short.contains(&unit) || unit.starts_with(long)).map(|word| word.2)
        })
    })
}

fn sum_of_units(text: &str, nanos_of: impl Fn(&str) -> Option<i64>) -> Option<i64> {
    let mut rest = text.strip_prefix(['-', '+']).unwrap_or(text);
    if rest == "0" || rest.is_empty() {
        return (rest == "0").then_some(0);
    }
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let mut sum = 0_i128;
    while !rest.is_empty() {
        let (number, tail) = rest.split_at(rest.find(|c| !is_numeric(c))?);
        let (unit, tail) = tail.split_at(tail.find(is_numeric).unwrap_or(tail.len()));
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        let fraction = &fraction[..fraction.len().min(12)];
        let digits: i128 = format!("{whole}{fraction}").parse().ok()?;
        let nanos = digits.checked_mul(nanos_of(unit)?.into())? / 10_i128.pow(fraction.len() as u32);
        sum = sum.checked_add(nanos)?;
        rest = tail;
    }
    i64::try_from(if text.starts_with('-') { -sum } else { sum }).ok()
}

/// Parses a time in the format of RFC 3339.
pub(crate) fn timestamp(text: &str) -> Option<Timestamp> {
    let has_seconds = text.len() >= 20 && text.as_bytes()[16] == b':';
    text.parse().ok().filter(|_| has_seconds)
}

/// Parses a date into its first moment in UTC.
pub(crate) fn date(text: &str) -> Option<Timestamp> {
    let date: Date = text.parse().ok().filter(|_| text.len() == 10)?;
    TimeZone::UTC.to_timestamp(date.into()).ok()
}

/// Formats a number like Go's `%g`.
pub(crate) fn double(value: f64) -> String {
    if value.is_infinite() {
        return if value > 0.0 { "+Inf" } else { "-Inf" }.to_owned();
    }
    let scientific = format!("{value:e}");
    match scientific.split_once('e').and_then(|(digits, exponent)| Some((digits, exponent.parse::<i32>().ok()?))) {
        Some((digits, exponent)) if !(-4..6).contains(&exponent) => format!("{digits}e{exponent:+03}"),
        _ => value.to_string(),
    }
}

/// Returns the property that an escaped name such as `max__dash__age` stands for.
pub(crate) fn unescape(name: &str) -> Option<String> {
    const KEYWORDS: &str = "true false null in as break const continue else for function if import let loop package \
        namespace return var void while";
    const ESCAPES: [(&str, &str); 4] =
        [("__underscores__", "__"), ("__dot__", "."), ("__dash__", "-"), ("__slash__", "/")];
    if !name.contains("__") {
        return None;
    }
    let inner = name.strip_prefix("__").and_then(|name| name.strip_suffix("__"));
    if let Some(keyword) = inner.filter(|inner| KEYWORDS.split(' ').any(|keyword| keyword == *inner)) {
        return Some(keyword.to_owned());
    }
    let mut plain = String::new();
    let mut rest = name;
    while let Some(first) = rest.chars().next() {
        match ESCAPES.iter().find_map(|(escape, text)| Some((*text, rest.strip_prefix(escape)?))) {
            Some((text, tail)) => {
                plain.push_str(text);
                rest = tail;
            }
            None => {
                plain.push(first);
                rest = &rest[first.len_utf8()..];
            }
        }
    }
    Some(plain)
}
