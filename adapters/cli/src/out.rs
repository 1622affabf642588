//! Output: text to standard output, colours for statuses, and human-readable ages and times.

use anyhow::Context as _;
use serde_json::Value;
use std::borrow::Cow;
use std::io::{IsTerminal as _, Write as _};
use steersman_domain::Time;

/// A colour with a meaning.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Colour {
    /// Healthy.
    Green,
    /// In progress.
    Yellow,
    /// Failing.
    Red,
}

impl Colour {
    /// Returns the text in this colour.
    pub fn paint(self, text: &str) -> String {
        let code = match self {
            Colour::Green => 32,
            Colour::Yellow => 33,
            Colour::Red => 31,
        };
        format!("\x1b[{code}m{text}\x1b[0m")
    }
}

/// The escape sequences of [`Colour::paint`].
const COLOURS: [&str; 4] = ["\x1b[31m", "\x1b[32m", "\x1b[33m", "\x1b[0m"];

/// Returns whether to use colours: on a terminal, unless `NO_COLOR` is set and not empty.
pub fn coloured() -> bool {
    std::io::stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
}

/// Escapes control characters, since names, images and messages come from others and must not
/// control the terminal. Line feeds and tabs stay; ESC is shown as `^[` and CR as `\r`, as in
/// kubectl.
pub fn escaped(text: &str) -> Cow<'_, str> {
    escape(text, &[])
}

/// Like [`escaped`], but keeps the given sequences.
fn escape<'a>(text: &'a str, allowed: &[&str]) -> Cow<'a, str> {
    let is_control = |char: char| char.is_control() && !matches!(char, '\n' | '\t');
    if !text.contains(is_control) {
        return Cow::Borrowed(text);
    }
    let mut safe = String::with_capacity(text.len() + 8);
    let mut rest = text;
    while let Some(char) = rest.chars().next() {
        let (taken, after) = match allowed.iter().find(|allowed| rest.starts_with(**allowed)) {
            Some(allowed) => rest.split_at(allowed.len()),
            None => rest.split_at(char.len_utf8()),
        };
        match char {
            _ if !is_control(char) || taken.len() > 1 && char == '\x1b' => safe.push_str(taken),
            '\r' => safe.push_str("\\r"),
            '\0'..' ' => safe.extend(['^', char::from(b'@' + u8::try_from(char).unwrap_or_default())]),
            _ => safe.extend(char.escape_unicode()),
        }
        rest = after;
    }
    Cow::Owned(safe)
}

/// Prints a line immediately, with control sequences escaped except for colours.
///
/// # Errors
/// When standard output is closed.
pub fn println(text: impl AsRef<str>) -> anyhow::Result<()> {
    print_escaped(&format!("{}\n", text.as_ref()))
}

/// Prints text like [`println()`], but without a line feed at the end.
///
/// # Errors
/// When standard output is closed.
pub fn print_escaped(text: &str) -> anyhow::Result<()> {
    print(&*escaped_except_colours(text))
}

pub(crate) fn escaped_except_colours(text: &str) -> Cow<'_, str> {
    escape(text, &COLOURS)
}

/// Prints raw bytes immediately, for display frames and machine-readable output.
///
/// # Errors
/// When standard output is closed.
pub fn print(text: impl AsRef<[u8]>) -> anyhow::Result<()> {
    Ok(write(text.as_ref())?)
}

pub(crate) fn write(bytes: &[u8]) -> std::io::Result<()> {
    let mut out = std::io::stdout().lock();
    out.write_all(bytes)?;
    out.flush()
}

/// Prints a line to standard error. Errors are ignored, since the program works without a reader.
pub fn eprintln(text: impl AsRef<str>) {
    let mut line = escaped(text.as_ref()).into_owned();
    line.push('\n');
    // For example, a closed terminal or a pipe without a reader.
    let _written = std::io::stderr().write_all(line.as_bytes());
}

/// Returns the colour of a state in the column with that name.
pub(crate) fn state_colour(column: &str, cell: &str) -> Option<Colour> {
    let any = |words: &[&str]| words.iter().any(|word| cell.contains(word));
    match column.to_ascii_uppercase().as_str() {
        "STATUS" | "PHASE" | "REASON" => {
            if any(&["NotReady", "Error", "Err", "BackOff", "Fail", "Evicted", "OOM", "OutOf", "Invalid", "Lost"]) {
                Some(Colour::Red)
            } else if any(&["Pending", "Creating", "Initializing", "Init:", "Terminating", "Unknown", "Disabled"]) {
                Some(Colour::Yellow)
            } else if any(&["Running", "Ready", "Active", "Bound", "Completed", "Succeeded"]) {
                Some(Colour::Green)
            } else {
                None
            }
        }
        "READY" => {
            let (ready, wanted) = cell.split_once('/')?;
            Some(if ready == wanted { Colour::Green } else { Colour::Yellow })
        }
        "TYPE" if cell == "Warning" => Some(Colour::Yellow),
        _ => None,
    }
}

/// Aligns cells in columns, separated by three spaces, like kubectl.
pub fn columns(lines: &[Vec<String>], colour: bool) -> String {
    columns_at_least(lines, &[], colour)
}

/// Like [`columns`], with minimum widths. The first line is the header, if there is one.
pub(crate) fn columns_at_least(lines: &[Vec<String>], min_widths: &[usize], colour: bool) -> String {
    let widths = widths(lines, min_widths);
    let head = lines.first();
    let mut text = String::new();
    for (number, line) in lines.iter().enumerate() {
        let mut out = String::new();
        for (at, cell) in line.iter().map(|cell| escaped(cell)).enumerate() {
            let title = head.and_then(|head| head.get(at)).map_or("", String::as_str);
            let paint = if colour && number > 0 { state_colour(title, &cell) } else { None };
            out.push_str(&paint.map_or_else(|| cell.to_string(), |paint| paint.paint(&cell)));
            if at + 1 < line.len() {
                let width = widths.get(at).copied().unwrap_or(0);
                out.push_str(&" ".repeat(width.saturating_sub(cell.chars().count())));
            }
        }
        text.push_str(out.trim_end_matches(' '));
        text.push('\n');
    }
    text
}

/// Returns the width of each column, including the spaces after it.
pub fn widths(lines: &[Vec<String>], min_widths: &[usize]) -> Vec<usize> {
    let mut widths: Vec<usize> = min_widths.to_vec();
    for line in lines {
        for (at, cell) in line.iter().enumerate() {
            let width = (escaped(cell).chars().count() + 3).max(6);
            match widths.get_mut(at) {
                Some(have) => *have = width.max(*have),
                None => widths.push(width),
            }
        }
    }
    widths
}

/// Formats an object as YAML, with lists indented like kubectl.
///
/// # Errors
/// When serialization fails, which no JSON value causes.
pub fn yaml(value: &impl serde::Serialize) -> anyhow::Result<String> {
    let options = serde_saphyr::ser_options! { compact_list_indent: true };
    serde_saphyr::to_string_with_options(value, options).context("cannot convert the object to YAML")
}

/// Formats a duration like kubectl: `45s`, `3m20s`, `17h`, `3d4h`, `2y10d`.
pub fn duration(seconds: i64) -> String {
    let minutes = seconds / 60;
    let hours = seconds / 3600;
    let days = seconds / 86400;
    let two = |big: i64, unit: &str, small: i64, small_unit: &str| {
        if small == 0 { format!("{big}{unit}") } else { format!("{big}{unit}{small}{small_unit}") }
    };
    match seconds {
        ..-1 => "<invalid>".to_owned(),
        -1..0 => "0s".to_owned(),
        0..120 => format!("{seconds}s"),
        120..600 => two(minutes, "m", seconds % 60, "s"),
        600..10_800 => format!("{minutes}m"),
        10_800..28_800 => two(hours, "h", minutes % 60, "m"),
        28_800..172_800 => format!("{hours}h"),
        172_800..691_200 => two(days, "d", hours % 24, "h"),
        691_200..63_072_000 => format!("{days}d"),
        63_072_000..252_288_000 => two(days / 365, "y", days % 365, "d"),
        _ => format!("{}y", days / 365),
    }
}

/// Formats the age of a timestamp; `<unknown>` if there is none.
pub(crate) fn age(time: &Value, now: i64) -> String {
    age_of(time.as_str().and_then(|text| Time::parse(text).ok()), now)
}

/// Like [`age`], for a time that has been decoded.
pub(crate) fn age_of(time: Option<Time>, now: i64) -> String {
    time.map_or_else(|| "<unknown>".to_owned(), |time| duration(now - time.secs()))
}

/// Returns the current time in seconds since 1970.
pub fn now() -> i64 {
    jiff::Timestamp::now().as_second()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_formatted_like_kubectl() {
        for (seconds, text) in [
            (0, "0s"),
            (119, "119s"),
            (120, "2m"),
            (200, "3m20s"),
            (600, "10m"),
            (10_900, "3h1m"),
            (61_200, "17h"),
            (273_600, "3d4h"),
            (800_000, "9d"),
            (63_936_000, "2y10d"),
            (300_000_000, "9y"),
            (-5, "<invalid>"),
        ] {
            assert_eq!(duration(seconds), text);
        }
        assert_eq!(age(&Value::from("1970-01-01T00:00:10Z"), 15), "5s");
        assert_eq!(age(&Value::Null, 15), "<unknown>");
    }

    #[test]
    fn columns_are_aligned_whatever_is_coloured() {
        let line = |cells: &[&str]| cells.iter().map(|cell| (*cell).to_owned()).collect::<Vec<_>>();
        let lines = [line(&["NAME", "STATUS", "AGE"]), line(&["a", "Running", "1s"]), line(&["bcdefgh", "", "2s"])];
        let plain = "NAME      STATUS    AGE\na         Running   1s\nbcdefgh             2s\n";
        assert_eq!(columns(&lines, false), plain);
        let coloured = columns(&lines, true);
        assert!(coloured.contains("a         \x1b[32mRunning\x1b[0m   1s"), "{coloured:?}");
        assert_eq!(coloured.replace("\x1b[32m", "").replace("\x1b[0m", ""), plain);
    }

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(escaped("web\t1\n"), "web\t1\n");
        assert_eq!(escaped("a\x1b]0;title\x07b\r\u{7f}\u{9b}2J\0"), "a^[]0;title^Gb\\r\\u{7f}\\u{9b}2J^@");
        let line = |cell: &str| vec!["a".to_owned(), cell.to_owned()];
        let table = columns(&[line("STATUS"), line("Running\x1b[31m")], true);
        assert!(table.contains("\x1b[32mRunning^[[31m\x1b[0m"), "{table:?}");
        assert_eq!(escape(&table, &COLOURS), table, "own colours stay");
        assert_eq!(escape("\x1b[2J\x1b[32mé\x1b[0m", &COLOURS), "^[[2J\x1b[32mé\x1b[0m");
    }

    #[test]
    fn states_have_colours() {
        assert_eq!(state_colour("STATUS", "Ready"), Some(Colour::Green));
        assert_eq!(state_colour("Status", "NotReady"), Some(Colour::Red));
        assert_eq!(state_colour("STATUS", "Ready,SchedulingDisabled"), Some(Colour::Yellow));
        assert_eq!(state_colour("STATUS", "CrashLoopBackOff"), Some(Colour::Red));
        assert_eq!(state_colour("STATUS", "Init:0/2"), Some(Colour::Yellow));
        assert_eq!(state_colour("READY", "1/3"), Some(Colour::Yellow));
        assert_eq!(state_colour("READY", "3/3"), Some(Colour::Green));
        assert_eq!(state_colour("NAME", "Running"), None);
    }

    #[test]
    fn yaml_is_what_kubectl_writes() {
        let value = serde_json::json!({"a": [{"b": 1}], "c": {}, "d": [], "e": "yes", "f": "1"});
        let text = yaml(&value).expect("writable");
        assert!(text.starts_with("a:\n- b: 1\nc: {}\nd: []\n"), "{text}");
        let back: Value = serde_saphyr::from_str(&text).expect("readable");
        assert_eq!(back, value);
    }
}
