//! Durations in Go notation, extended with 24-hour days: `90s`, `1m30s`, `1.5h`, `250ms`, `30d`. A plain number means
//! seconds.

use std::time::Duration;

/// Parses a duration.
///
/// # Errors
/// Returns a message that describes the expected format.
pub fn read(text: &str) -> Result<Duration, String> {
    let bad = || format!("invalid duration {text:?}: use a value such as 90s, 1m30s, 1.5h or 30d");
    if text.is_empty() {
        return Err(bad());
    }
    if text.bytes().all(|byte| byte.is_ascii_digit()) {
        return text.parse().map(Duration::from_secs).map_err(|_| bad());
    }
    let mut total = Duration::ZERO;
    let mut rest = text;
    while !rest.is_empty() {
        let end = rest.find(|c: char| !c.is_ascii_digit() && c != '.').ok_or_else(bad)?;
        let number: f64 = rest[..end].parse().map_err(|_| bad())?;
        rest = &rest[end..];
        let end = rest.find(|c: char| c.is_ascii_digit()).unwrap_or(rest.len());
        let unit = match &rest[..end] {
            "ms" => 0.001,
            "s" => 1.0,
            "m" => 60.0,
            "h" => 3600.0,
            "d" => 86_400.0,
            _ => return Err(bad()),
        };
        rest = &rest[end..];
        let part = Duration::try_from_secs_f64(number * unit).map_err(|_| bad())?;
        total = total.checked_add(part).ok_or_else(bad)?;
    }
    Ok(total)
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
}
