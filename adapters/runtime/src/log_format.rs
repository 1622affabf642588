//! The format of log files: that of the Container Runtime Interface, with a fixed-width header so
//! that files can be read backwards: `2016-10-06T00:17:09.669794202Z stdout F text`.
//!
//! Tag `P`: the line continues in the next entry of the same stream. Tag `F`: the line is complete.
//! Files have increasing numbers (`0.log`, `1.log` …).

use jiff::Timestamp;
use std::io::Write as _;
use std::path::{Path, PathBuf};

/// Maximum text length of an entry, in bytes. Longer lines are split into partial entries.
pub(crate) const MAX_ENTRY: usize = 16 * 1024;
/// Length of the header in bytes.
pub(crate) const HEADER: usize = 40;
/// Length of the timestamp in bytes.
pub(crate) const TIME: usize = 30;
const TAG: usize = 38;
/// The start of the year 0, relative to the Unix epoch.
const YEAR_ZERO_NANOS: i128 = -62_167_219_200 * 1_000_000_000;

/// The output stream of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stream {
    Out,
    Err,
}

/// Appends one entry.
pub(crate) fn push_entry(into: &mut Vec<u8>, time: &[u8; TIME], stream: Stream, ends_line: bool, text: &[u8]) {
    into.extend_from_slice(time);
    into.extend_from_slice(match stream {
        Stream::Out => b" stdout ",
        Stream::Err => b" stderr ",
    });
    into.extend_from_slice(if ends_line { b"F " } else { b"P " });
    into.extend_from_slice(text);
    into.push(b'\n');
}

/// Parses an entry without its newline. Returns `None` if it is malformed.
pub(crate) fn parse_entry(line: &[u8]) -> Option<(&[u8], bool, &[u8])> {
    let (head, text) = line.split_at_checked(HEADER)?;
    (head[TIME] == b' ' && head[HEADER - 1] == b' ').then_some((&head[..TIME], head[TAG] == b'F', text))
}

/// Formats the nanoseconds since the Unix epoch as RFC 3339, in UTC and with nine fractional digits. The field has a fixed
/// width, so times outside the years 0 to 9999 are clamped.
pub(crate) fn format_time(nanos: i128) -> [u8; TIME] {
    let nanos = nanos.clamp(YEAR_ZERO_NANOS, Timestamp::MAX.as_nanosecond());
    let time = Timestamp::from_nanosecond(nanos).expect("the time is within the supported range");
    let mut text = [0_u8; TIME];
    write!(&mut text[..], "{time:.9}").expect("a time with a four-digit year fits");
    text
}

/// Returns the path of a log file.
pub(crate) fn file(dir: &Path, sequence: u64) -> PathBuf {
    dir.join(format!("{sequence}.log"))
}

/// Returns the numbers of the log files in a directory, in order.
pub(crate) fn sequences(dir: &Path) -> std::io::Result<Vec<u64>> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        if let Some(number) = entry?.file_name().to_str().and_then(|n| n.strip_suffix(".log")?.parse().ok()) {
            found.push(number);
        }
    }
    found.sort_unstable();
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::Time;

    #[test]
    fn an_entry_is_parsed() {
        let mut bytes = Vec::new();
        push_entry(&mut bytes, &format_time(1_475_713_029_669_794_202), Stream::Out, true, b"a text");
        assert_eq!(bytes, b"2016-10-06T00:17:09.669794202Z stdout F a text\n");
        let (time, ends_line, text) = parse_entry(&bytes[..bytes.len() - 1]).unwrap();
        assert_eq!((time, ends_line, text), (&bytes[..TIME], true, &b"a text"[..]));
        assert_eq!(parse_entry(b"short"), None);
    }

    #[test]
    fn every_time_has_the_same_width() {
        assert_eq!(&format_time(0), b"1970-01-01T00:00:00.000000000Z");
        assert_eq!(&format_time(-1), b"1969-12-31T23:59:59.999999999Z");
        assert_eq!(&format_time(i128::MIN), b"0000-01-01T00:00:00.000000000Z");
        assert!(format_time(i128::MAX).starts_with(b"9999-12-") && format_time(i128::MAX).ends_with(b"Z"));
    }

    #[test]
    fn times_agree_with_the_domain_over_leap_years() {
        for secs in [0, 951_782_399, 951_782_400, 1_709_251_199, 4_107_542_399, 4_107_542_400, 13_574_563_200] {
            let text = String::from_utf8(format_time(i128::from(secs) * 1_000_000_000).to_vec()).unwrap();
            assert_eq!(Time::parse(&text).unwrap(), Time::from_secs(secs), "{text}");
        }
    }
}
