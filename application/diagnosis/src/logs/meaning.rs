//! The meaning of one line in the log of a running program.

use super::lines::{is_error, is_exception, is_failed_connection, is_failed_lookup, is_recovery, is_warning, words};
use crate::messages::mentions;

const METHODS: &[&str] = &["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];
/// Probes and scrapes succeed while the program fails its users, so their requests are no sign of work.
const PROBE_WORDS: &[&str] = &["health", "ready", "/live", "/ping", "/metrics", "kube-probe"];
/// Browsers and crawlers ask every site for these files.
const OPTIONAL_FILES: &[&str] = &["favicon.ico", "robots.txt", "apple-touch-icon"];

/// The words of a line about work that is done.
const SUCCESS_WORDS: &[&str] = &[
    "ok",
    "success",
    "successful",
    "successfully",
    "succeeded",
    "done",
    "complete",
    "completed",
    "finished",
    "processed",
    "handled",
    "served",
    "saved",
    "stored",
    "sent",
    "delivered",
    "synced",
];

/// The phrases of lines that go on with the report of a failure.
const CONTINUATIONS: &[&str] = &[
    "traceback (most recent call last)",
    "during handling of the above",
    "the above exception was",
    " detail:  ",
    " statement:  ",
    " hint:  ",
    " context:  ",
];

/// The weight of a failure. Of several failures, the first in this order tells most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Weight {
    /// The innermost exception of a chain.
    Root,
    Exception,
    Error,
    /// A request with a status 5xx, whose line does not say why.
    Request,
    Warning,
    /// A request with a status 4xx, which is mostly the mistake of its client.
    Rejection,
    /// An ordinary line with a word of complaint. It matters only beside the failure of a client.
    Suspicious,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Meaning {
    Failure(Weight),
    /// The program says that it works again.
    Recovery,
    Success,
    Ordinary,
    /// A line that says nothing about the program's health, such as a frame of a stack trace.
    Neutral,
}

/// A line of an access log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Request<'l> {
    pub(super) path: &'l str,
    pub(super) status: u16,
}

/// Returns whether a character separates the fields of an access log line.
fn is_separator(letter: char) -> bool {
    letter.is_whitespace() || "\",:=|{}\\".contains(letter)
}

fn status_in(word: &str) -> Option<u16> {
    word.parse().ok().filter(|status| word.len() == 3 && (100..600).contains(status))
}

impl<'l> Request<'l> {
    /// Finds a method, a path and a status, as the common servers and frameworks write them.
    pub(super) fn parse(line: &'l str) -> Option<Self> {
        if !METHODS.iter().any(|method| line.contains(method)) {
            return None;
        }
        let parts: Vec<&str> = line.split(is_separator).filter(|part| !part.is_empty()).collect();
        let method = parts.iter().position(|part| METHODS.contains(part))?;
        let path = method + parts[method..].iter().position(|part| part.starts_with('/'))?;
        let named = parts.iter().position(|part| ["status", "status_code", "statusCode", "code"].contains(part));
        let status = match named {
            Some(name) => status_in(parts.get(name + 1)?),
            // Gin puts the status first, between bars.
            None if line.contains(" | ") => parts[..method].iter().rev().find_map(|part| status_in(part)),
            // A query and the protocol may come between the path and the status.
            None => match parts[path..].iter().position(|part| part.starts_with("HTTP/")) {
                Some(protocol) => status_in(parts.get(path + protocol + 1)?),
                None => parts[path + 1..].iter().take(3).find_map(|part| status_in(part)),
            },
        };
        Some(Request { path: parts[path].split('?').next()?, status: status? })
    }

    pub(super) fn meaning(self, line: &str) -> Meaning {
        match self.status {
            500.. => Meaning::Failure(Weight::Request),
            _ if mentions(line, PROBE_WORDS) => Meaning::Neutral,
            400..=405 if !mentions(line, OPTIONAL_FILES) => Meaning::Failure(Weight::Rejection),
            400.. => Meaning::Neutral,
            _ => Meaning::Success,
        }
    }
}

impl Meaning {
    /// Returns the meaning of a line that is no request.
    pub(super) fn of(line: &str) -> Self {
        if line.starts_with([' ', '\t', '}']) || mentions(line, CONTINUATIONS) || mentions(line, OPTIONAL_FILES) {
            Meaning::Neutral
        } else if line.starts_with("Caused by: ") {
            Meaning::Failure(Weight::Root)
        } else if is_error(line) && is_exception(line) {
            Meaning::Failure(Weight::Exception)
        } else if is_error(line) || is_failed_lookup(line) || is_failed_connection(line) || is_refusal(line) {
            Meaning::Failure(Weight::Error)
        } else if is_warning(line) {
            Meaning::Failure(Weight::Warning)
        } else if is_recovery(line) {
            Meaning::Recovery
        } else if words(line).any(|word| SUCCESS_WORDS.iter().any(|success| word.eq_ignore_ascii_case(success))) {
            Meaning::Success
        } else {
            Meaning::Ordinary
        }
    }
}

/// Returns whether a line quotes a refusal of Kubernetes' API, which clients log at any level.
fn is_refusal(line: &str) -> bool {
    line.contains("forbidden: User")
}

/// Returns a line without the sequences that colour it in a terminal.
pub(super) fn without_colours(line: &str) -> String {
    let mut pieces = line.split("\u{1b}[");
    let mut plain = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let rest = piece.trim_start_matches(|letter: char| letter.is_ascii_digit() || letter == ';');
        plain += rest.strip_prefix('m').unwrap_or(piece);
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_found_in_the_common_formats() {
        for line in [
            r#"10.0.0.1 - - [02/Jan/2030:10:00:00 +0000] "GET /cart?id=200 HTTP/1.1" 502 200"#,
            r#"INFO:     10.0.0.1:400 - "POST /cart HTTP/1.1" 502 Bad Gateway"#,
            "GET /cart 502 12.1 ms - 200",
            r#"[GIN] 2030/01/02 - 10:00:00 | 502 |  1.2ms |  10.0.0.1 | GET  "/cart""#,
            r#"{"method":"GET","path":"/cart","bytes":200,"status":502}"#,
        ] {
            assert_eq!(Request::parse(line), Some(Request { path: "/cart", status: 502 }), "{line}");
        }
        for line in [
            "ERROR in app: Exception on /cart [GET]",
            r#"[error] 7#7: connect() failed (111), request: "GET /cart HTTP/1.1", upstream: "http://a:500/""#,
        ] {
            assert_eq!(Request::parse(line), None, "{line}");
        }
    }

    #[test]
    fn colours_are_removed() {
        assert_eq!(without_colours("\"\u{1b}[35m\u{1b}[1mGET /\u{1b}[0m\" 500"), "\"GET /\" 500");
    }
}
