//! Picks the lines of a log that report a failure. Logs have no fixed form, so this goes by their words.

use super::meaning::Request;
use crate::messages::mentions;

/// The number of lines at the end of a log that are searched for a cause, and shown as evidence.
const LAST_LINES: usize = 5;
/// The number of lines in which a program is expected to say why it ends, a stack trace included.
const CLOSING_LINES: usize = 60;

/// The words of a line with which a program gives up.
pub(crate) const FATAL_WORDS: &[&str] = &["fatal", "panic", "emerg", "critical"];

/// The words of a line that reports a failure, which the program may have survived.
const ERROR_WORDS: &[&str] = &["error", "exception", "fail", "cannot", "can't", "unable", "denied", "not found"];

/// Words that report a failure at the end of a log, but are common in the other lines too.
const COMPLAINTS: &[&str] = &[
    "unknown",
    "invalid",
    "missing",
    "refuse",
    "not set",
    "not permitted",
    "not allowed",
    "required",
    "could not",
    "no such",
    "unexpected",
    "unrecognized",
    "undefined",
    "unsupported",
];

/// The messages of the operating system and of common libraries, which programs print without a level.
const SYSTEM_ERRORS: &[&str] = &[
    "connection refused",
    "econnrefused",
    "timed out",
    "deadline exceeded",
    "i/o timeout",
    "no route to host",
    "permission denied",
    "access denied",
    "authentication failed",
    "no space left",
    "read-only file system",
    "no such file",
    "too many open files",
    "too many connections",
    "out of memory",
    "address already in use",
    "x509:",
    "certificate verify failed",
    "is forbidden",
    "returned error",
    "failed to ",
    "unable to ",
    "could not ",
    "cannot ",
    "can't ",
    "parameter not set",
    "unbound variable",
    "command not found",
    "syntax error",
];

/// The phrases by which a program says that nothing has failed.
const NO_FAILURE: &[&str] = &[
    " 0 error",
    " no error",
    "without error",
    "errors: 0",
    "errors=0",
    "\"errors\":0",
    "\"error\":null",
    "error=<nil>",
    " 0 fail",
    " no fail",
    "failed: 0",
    "failed=0",
    "failures: 0",
    "failures=0",
    "non-fatal",
    "non-critical",
];

/// The phrases by which a program says that it works, after any failures of its start.
const RECOVERY: &[&str] = &[
    " connected to",
    "reconnected",
    "connection established",
    "listening on",
    "ready to accept",
    "recovered",
    "ready for connections",
    "started successfully",
    "startup complete",
];

/// The phrases by which programs and their libraries report a name that does not resolve.
const FAILED_LOOKUP: &[&str] = &[
    "no such host",
    "enotfound",
    "eai_again",
    "unknownhost",
    "bad address",
    "host not found",
    "translate host name",
    "name or service not known",
    "name resolution",
    "resolve host",
    "can't resolve",
    "server can't find",
    "*** can't find",
    "nxdomain",
    "failed to lookup",
];

/// The phrases by which programs report a connection that has failed.
const FAILED_CONNECTION: &[&str] = &[
    "refused",
    "timed out",
    "i/o timeout",
    "connection timeout",
    "connect timeout",
    "timeout exceeded",
    "timeout expired",
    "timeouterror",
    "timeoutexception",
    "deadline exceeded",
    "etimedout",
    "unreachable",
    "no route to host",
    "connection reset",
    "connection failed",
    "failed to connect",
    "not connect",
    "can't connect",
    "unable to connect",
    "- no response",
];

/// The phrases by which a proxy or a client reports the error of a server.
const BAD_RESPONSE: &[&str] =
    &["upstream", "bad gateway", "service unavailable", "internal server error", "returned error", "error 50"];

/// The level of a line comes within this number of words, after the parts of a time and the name of a logger.
const WORDS_BEFORE_LEVEL: usize = 16;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Level {
    Information,
    Warning,
    Error,
}

impl Level {
    fn named(word: &str) -> Option<Self> {
        match word.to_lowercase().as_str() {
            "trace" | "debug" | "info" | "notice" | "note" | "log" => Some(Level::Information),
            "warn" | "warning" => Some(Level::Warning),
            "err" | "error" | "severe" | "crit" | "critical" | "emerg" | "fatal" | "panic" => Some(Level::Error),
            _ => None,
        }
    }

    /// Returns the level that a line states, as `level=error`, `ERROR`, `[error]`, `error:` or klog's `E0102`.
    fn of(line: &str) -> Option<Self> {
        for field in ["\"level\":", "level=", "\"severity\":"] {
            if let Some((_, value)) = line.split_once(field)
                && let Some(level) = words(value).next().and_then(Level::named)
            {
                return Some(level);
            }
        }
        match line.as_bytes() {
            [b'I', b'0' | b'1', _, _, _, b' ', ..] => return Some(Level::Information),
            [b'W', b'0' | b'1', _, _, _, b' ', ..] => return Some(Level::Warning),
            [b'E' | b'F', b'0' | b'1', _, _, _, b' ', ..] => return Some(Level::Error),
            _ => {}
        }
        for word in words(line).take(WORDS_BEFORE_LEVEL) {
            let Some(level) = Level::named(word) else { continue };
            let stands_out = word == word.to_uppercase()
                || line.starts_with(word)
                || line.contains(&format!("[{word}]"))
                || line.contains(&format!(" {word}: "));
            if stands_out {
                return Some(level);
            }
        }
        None
    }
}

pub(super) fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_alphanumeric() && letter != '_').filter(|word| !word.is_empty())
}

/// Returns whether a line has one of the words, other than in a phrase such as `errors: 0`.
fn complains(line: &str, words: &[&str]) -> bool {
    // The frames of a stack trace are indented, and often have such words in the names of functions.
    if line.starts_with([' ', '\t']) || !mentions(line, words) {
        return false;
    }
    let mut rest = format!(" {}", line.to_lowercase());
    for phrase in NO_FAILURE {
        rest = rest.replace(phrase, " ");
    }
    mentions(&rest, words)
}

fn last_complaint<'l>(log: &[&'l str], words: &[&str]) -> Option<&'l str> {
    log.iter().rev().copied().find(|line| complains(line, words) && Level::of(line) != Some(Level::Information))
}

pub(crate) fn last_lines<'s, 'l>(log: &'s [&'l str]) -> &'s [&'l str] {
    &log[log.len().saturating_sub(LAST_LINES)..]
}

/// Returns the line that most likely says why a program has ended, or `None` if no line reads like a failure.
pub(crate) fn telling_line<'l>(log: &[&'l str]) -> Option<&'l str> {
    let closing = &log[log.len().saturating_sub(CLOSING_LINES)..];
    root_of_chain(closing)
        .or_else(|| last_complaint(closing, FATAL_WORDS))
        .or_else(|| last_complaint(last_lines(log), ERROR_WORDS))
        .or_else(|| last_complaint(last_lines(log), SYSTEM_ERRORS))
        .or_else(|| last_complaint(last_lines(log), COMPLAINTS))
        .or_else(|| last_complaint(closing, &["error: ", "exception: ", "usage: "]))
        .or_else(|| last_complaint(closing, ERROR_WORDS))
}

/// Returns the telling line of a running program, unless it occurred only once and the program has moved on.
pub(crate) fn current_error<'l>(log: &[&'l str]) -> Option<&'l str> {
    let line = telling_line(log)?;
    let wanted = pattern(line);
    let is_repeated = log.iter().filter(|other| pattern(other) == wanted).nth(1).is_some();
    (is_repeated || log.last() == Some(&line)).then_some(line)
}

/// Returns a line with the lines after it, if it is only the heading of a report.
pub(crate) fn with_report(line: &str, log: &[&str]) -> String {
    let following = log.iter().rev().take_while(|other| **other != line).count();
    if !line.trim_end().ends_with([':', '*']) || following >= LAST_LINES {
        return line.to_owned();
    }
    let report = log[log.len() - following..].iter().map(|line| line.trim());
    Vec::from_iter([line.trim()].into_iter().chain(report)).join(" ")
}

/// Returns the innermost cause of the last exception, unless the program has gone on after it.
fn root_of_chain<'l>(log: &[&'l str]) -> Option<&'l str> {
    let newest_first = log.iter().rev().copied().filter(|line| !line.starts_with([' ', '\t']));
    newest_first.take(LAST_LINES).find(|line| line.starts_with("Caused by: "))
}

/// Returns whether a line of a program that keeps running reports an error. This needs more than a single word, since
/// a healthy program logs requests for `/error.html` and settings such as `fail_fast`.
pub(crate) fn is_error(line: &str) -> bool {
    match Level::of(line) {
        Some(level) => level == Level::Error,
        None => complains(line, SYSTEM_ERRORS) || is_exception(line) || is_failed_request(line),
    }
}

/// Returns whether a line without a level has a word that may report a failure.
pub(super) fn is_suspicious(line: &str) -> bool {
    [ERROR_WORDS, COMPLAINTS, &["bad ", "wrong"]].iter().any(|words| complains(line, words))
        && Level::of(line).is_none()
}

pub(crate) fn is_information(line: &str) -> bool {
    Level::of(line) == Some(Level::Information)
}

pub(crate) fn is_warning(line: &str) -> bool {
    Level::of(line) == Some(Level::Warning)
}

pub(crate) fn is_address_in_use(line: &str) -> bool {
    mentions(line, &["address already in use", "address in use", "eaddrinuse"])
}

pub(crate) fn is_failed_lookup(line: &str) -> bool {
    mentions(line, FAILED_LOOKUP)
}

pub(crate) fn is_failed_connection(line: &str) -> bool {
    // A program also logs the word "timeout" among its settings.
    mentions(line, FAILED_CONNECTION) || (mentions(line, &["timeout"]) && is_error(line))
}

/// Returns whether a line only says that something else does not answer, or answers with an error.
pub(crate) fn is_passed_on(line: &str) -> bool {
    is_failed_connection(line) || is_failed_lookup(line) || is_failed_request(line) || mentions(line, BAD_RESPONSE)
}

fn is_failed_request(line: &str) -> bool {
    Request::parse(line).is_some_and(|request| request.status >= 500)
}

/// Returns whether a line says that a request has got a status 4xx.
pub(crate) fn is_rejected(line: &str) -> bool {
    Request::parse(line).is_some_and(|it| (400..500).contains(&it.status)) || mentions(line, &["error 40", "code 40"])
}

pub(super) fn is_exception(line: &str) -> bool {
    let signs = ["Exception: ", "Error: ", "Segmentation fault"];
    !line.starts_with([' ', '\t']) && signs.iter().any(|sign| line.contains(sign))
}

pub(super) fn is_recovery(line: &str) -> bool {
    mentions(&format!(" {line}"), RECOVERY)
}

/// Returns a line without its words that have digits, so that repetitions with other times and IDs are equal. It keeps
/// all that can change the meaning: an indent, the letter of klog's level, and a count of zero.
pub(super) fn pattern(line: &str) -> String {
    let mut pattern: String = line.chars().take(1).filter(|first| !first.is_ascii_digit()).collect();
    let has_no_number = |word: &&str| !word.contains(|letter: char| letter.is_ascii_digit());
    pattern.extend(words(line).filter(has_no_number).flat_map(|word| [" ", word]));
    if line.contains('0') && mentions(line, NO_FAILURE) {
        pattern.push('0');
    }
    pattern
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_telling_line_is_the_cause_and_not_what_follows_it() {
        let cases: [(&[&str], Option<usize>); 6] = [
            (&["This server refuses to run as root.", "See the manual for more", "information."], Some(0)),
            (&["Exception in main", "Caused by: UnknownHostException: db", "ERROR shutdown hook failed"], Some(1)),
            (&["config.yaml line 3: unknown key lisen", "checks done, errors: 0", "bye"], Some(0)),
            (&["ERROR no licence", "INFO stopping the error reporter"], Some(0)),
            (&["loaded", "10 errors", "bye"], Some(1)),
            (&["loaded", "0 errors", "bye"], None),
        ];
        for (log, index) in cases {
            assert_eq!(telling_line(log), index.map(|index| log[index]), "{log:?}");
        }
    }

    #[test]
    fn errors_of_running_programs_are_told_from_harmless_lines() {
        for line in [
            "2030-01-02 10:00:00,123 - shop.db - ERROR - the pool is exhausted",
            r#"{"time": 1, "level": "error", "msg": "no route"}"#,
            "E0102 10:00:00.000000 1 reflector.go:1] no watch",
            "2030/01/02 10:00:00 [error] 7#7: upstream closed",
            "wget: download timed out",
            "KeyError: 'price'",
            "Segmentation fault (core dumped)",
            r#"10.0.0.1 - - [02/Jan/2030] "GET / HTTP/1.1" 502 12"#,
        ] {
            assert!(is_error(line), "{line}");
        }
        for line in [
            r#"10.0.0.1 - - [02/Jan/2030] "GET /error.html HTTP/1.1" 200 502"#,
            "level=info msg=\"could not find a cache, building it\" error=none",
            "ON_ERROR_STOP is set",
            "processed 10 jobs, errors: 0",
            "\tat shop.ErrorHandler.run(ErrorHandler.java:3)",
        ] {
            assert!(!is_error(line), "{line}");
        }
    }
}
