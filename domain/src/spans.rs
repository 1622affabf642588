//! Durations in Go notation, extended with 24-hour days: `90s`, `1m30s`, `1.5h`, `250ms`, `30d`. A plain number means
//! seconds.

use std::time::Duration;

/// The units, with their lengths in seconds.
const UNITS: [(&str, f64); 5] = [("ms", 0.001), ("s", 1.0), ("m", 60.0), ("h", 3600.0), ("d", 86_400.0)];

/// Parses a duration.
///
/// # Errors
/// Returns a message that describes the expected format.
pub fn read(text: &str) -> Result<Duration, String> {
    let is_plain_number = text.bytes().all(|byte| byte.is_ascii_digit());
    let duration = if is_plain_number { text.parse().ok().map(Duration::from_secs) } else { with_units(text, &[]) };
    duration.ok_or_else(|| format!("invalid duration {text:?}: use a value such as 90s, 1m30s, 1.5h or 30d"))
}

/// Parses a duration in which every number has a unit. `extra_units` are accepted besides the usual ones, and have their
/// lengths in seconds.
pub fn with_units(text: &str, extra_units: &[(&str, f64)]) -> Option<Duration> {
    let is_part_of_number = |character: char| character.is_ascii_digit() || character == '.';
    let mut total = Duration::ZERO;
    let mut rest = text;
    loop {
        let (number, after) = rest.split_at(rest.find(|character: char| !is_part_of_number(character))?);
        let (unit, next) = after.split_at(after.find(is_part_of_number).unwrap_or(after.len()));
        let (_, seconds) = UNITS.iter().chain(extra_units).find(|(name, _)| *name == unit)?;
        total = total.checked_add(Duration::try_from_secs_f64(number.parse::<f64>().ok()? * seconds).ok()?)?;
        if next.is_empty() {
            return Some(total);
        }
        rest = next;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_durations() {
        for (text, millis) in [("90s", 90_000), ("1m30s", 90_000), ("1.5h", 5_400_000), ("250ms", 250), ("7", 7000)] {
            assert_eq!(read(text), Ok(Duration::from_millis(millis)), "{text}");
        }
        assert_eq!((read("30d"), read("1d12h"), read("0.5d")), (read("720h"), read("36h"), read("12h")));
        assert_eq!(read("1d"), Ok(Duration::from_secs(86_400)));
        for bad in ["", "s", "-1s", "5 s", "1w", "1e400h", "999999999999999999999h", "1.2.3s"] {
            assert!(read(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn extra_units_combine_with_the_usual_ones() {
        let parse = |text: &str| with_units(text, &[("w", 604_800.0), ("µs", 1e-6)]);
        assert_eq!(parse("1w1d"), read("8d").ok());
        assert_eq!(parse("5µs"), Some(Duration::from_micros(5)));
        assert_eq!(parse("1m.5s"), Some(Duration::from_millis(60_500)));
        for bad in ["", "7", "1m30", "w", "1ns"] {
            assert_eq!(parse(bad), None, "{bad}");
        }
    }
}
