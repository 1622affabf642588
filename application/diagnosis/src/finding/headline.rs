//! Splits the cause of a finding into a short headline and the details below it.

use super::Finding;
use super::text::{MAX_LINE, shortened};

/// The number of characters above which a cause is split.
const MAX_HEADLINE: usize = 100;
/// A shorter text before a colon, such as `a pod fits on no node`, says too little to be a headline.
const MIN_HEADLINE_BEFORE_COLON: usize = 40;
/// The number of characters of a log line that `cause` always has room for.
const MIN_LOG_IN_CAUSE: usize = 100;

impl Finding {
    /// Returns the cause as one short sentence, without the log line.
    pub fn headline(&self) -> &str {
        if self.headline.is_empty() { &self.cause } else { &self.headline }
    }

    /// Chooses the headline, and adds the log line to `cause`. This must be the last change to the texts.
    pub(crate) fn choose_headline(&mut self) {
        let [headline, detail] = split(&self.cause, self.has_explanation).map(str::to_owned);
        if !self.log.is_empty() {
            self.log = without_timestamp(&self.log).to_owned();
            let log = shortened(self.log.clone(), MAX_LINE.saturating_sub(self.cause.len()).max(MIN_LOG_IN_CAUSE));
            let (symptom, rest) = self.cause.split_at(self.cause.find("; ").unwrap_or(self.cause.len()));
            self.cause = format!("{symptom}: {log}{rest}");
        }
        if headline != self.cause {
            self.headline = headline;
            self.detail = detail;
        }
    }
}

/// Returns the headline of a cause, and the rest.
fn split(cause: &str, has_explanation: bool) -> [&str; 2] {
    if cause.chars().count() <= MAX_HEADLINE {
        return [cause, ""];
    }
    if has_explanation && let Some((symptom, explanation)) = cause.rsplit_once("; ") {
        return [explanation, symptom];
    }
    let mut marks = cause.match_indices([';', '.', ':']).map(|(index, _)| cause.split_at(index));
    match marks.find(|(start, rest)| is_end_of_sentence(start, rest)) {
        Some((start, rest)) => [start, rest[1..].trim_start()],
        None => [cause, ""],
    }
}

/// Returns whether a sentence ends at the punctuation mark with which `rest` begins.
fn is_end_of_sentence(start: &str, rest: &str) -> bool {
    let is_in_quotes = ['`', '"'].into_iter().any(|quote| start.matches(quote).count() % 2 == 1);
    let is_too_short = rest.starts_with(':') && start.len() < MIN_HEADLINE_BEFORE_COLON;
    rest[1..].starts_with(' ') && !is_in_quotes && !is_too_short
}

/// Removes the date and the time at the start of a log line.
fn without_timestamp(line: &str) -> &str {
    let words = Vec::from_iter(line.split_inclusive(' ').take_while(|word| is_part_of_timestamp(word.trim_end())));
    let has_time_of_day = words.iter().any(|word| word.split(':').filter(|part| !part.is_empty()).count() >= 3);
    let rest = &line[words.concat().len()..];
    if has_time_of_day && !rest.is_empty() { rest } else { line }
}

fn is_part_of_timestamp(word: &str) -> bool {
    // A bare number may be the start of the message, such as a status code.
    word.parse::<u64>().is_err()
        && (word == "UTC" || word.chars().all(|letter| letter.is_ascii_digit() || "-/:.,+TZ[]".contains(letter)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::{Key, Kind};

    fn crash() -> Finding {
        Finding::error(&Key::new(Kind::Pod, "default", "web"), "Crashed", "container main exits with code 1")
    }

    fn text(mut finding: Finding) -> String {
        finding.choose_headline();
        let sent: Finding = serde_json::from_value(serde_json::json!(finding)).expect("a finding");
        assert_eq!(sent.to_string(), finding.to_string());
        finding.to_string()
    }

    #[test]
    fn a_long_cause_leads_with_its_explanation() {
        let why = "/var/run/x is read-only, because readOnlyRootFilesystem is set and the path is not on a volume";
        let finding = crash().logged("2030-01-02T10:00:00Z touch: Read-only file system").explained(why);
        let expected = format!(
            "Error pod/web: {why}\n  Detail:  container main exits with code 1\n  Log:     touch: Read-only file system\n"
        );
        assert_eq!(text(finding), expected);
        let lead = text(crash().with_clause(why));
        assert_eq!(lead, format!("Error pod/web: container main exits with code 1\n  Detail:  {why}\n"));
    }

    #[test]
    fn the_cause_keeps_the_log_line_for_programs() {
        let mut finding = crash().logged("unknown mode fast").explained("fast is in the variable MODE");
        finding.choose_headline();
        assert_eq!(finding.cause, "container main exits with code 1: unknown mode fast; fast is in the variable MODE");
        assert_eq!(finding.headline(), "container main exits with code 1; fast is in the variable MODE");
    }

    #[test]
    fn only_a_timestamp_is_removed_from_a_log_line() {
        for (line, expected) in [
            ("2030-01-01 10:00:00 UTC [71] FATAL: no role", "FATAL: no role"),
            ("[2030-01-01 10:00:00 +0000] [ERROR] no worker", "[ERROR] no worker"),
            ("2030/01/02 10:00:00 502 from upstream", "502 from upstream"),
            ("10.0.0.1 - - GET /cart 500", "10.0.0.1 - - GET /cart 500"),
            ("::1 refused", "::1 refused"),
            ("10:00:00", "10:00:00"),
        ] {
            assert_eq!(without_timestamp(line), expected);
        }
    }
}
