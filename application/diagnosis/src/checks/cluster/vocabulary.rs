//! The meaning of the words that operators use in the types and reasons of conditions, and in states.

use steersman_application::hiding::words_of;
use steersman_domain::views::Condition;

/// A condition whose type ends with one of these words should be true.
const GOOD: &[&str] = &[
    "ready",
    "available",
    "accepted",
    "programmed",
    "synced",
    "synchronized",
    "healthy",
    "established",
    "refs",
    "succeeded",
    "succeeding",
    "success",
    "successful",
    "reconciled",
    "valid",
    "installed",
    "serving",
    "applied",
    "deployed",
    "compliant",
];

/// A name with one of these words speaks of a failure.
const BAD: &[&str] = &[
    "degraded",
    "fail",
    "failed",
    "failing",
    "failure",
    "stalled",
    "err",
    "error",
    "errors",
    "errored",
    "conflicted",
    "unhealthy",
    "invalid",
    "rejected",
    "unavailable",
    "unreachable",
    "terminal",
    "broken",
    "crashed",
    "aborted",
    "red",
    "noncompliant",
    "violation",
];

const NEGATIONS: &[&str] = &["no", "not", "non", "without"];

/// A name with one of these words speaks of a standstill that a user has asked for.
const PAUSED: &[&str] = &["paused", "suspended", "stopped", "hibernated", "hibernating", "hibernation", "halted"];

/// A state that is one of these words says that the object as a whole is fine.
const FINE: &[&str] = &["ready", "healthy", "succeeded", "completed", "available", "green"];

fn has_any(words: &[String], known: &[&str]) -> bool {
    words.iter().any(|word| known.contains(&word.as_str()))
}

fn ends_well(words: &[String]) -> bool {
    words.last().is_some_and(|last| GOOD.contains(&last.as_str()))
}

/// Returns whether a name speaks of a failure, as `UpdateFailed` and `NotReady` do. `NoErrors` and
/// `FailureDomainsReady` do not.
fn is_bad(name: &str) -> bool {
    let words = words_of(name);
    if has_any(&words, NEGATIONS) {
        ends_well(&words) || has_any(&words[..1], BAD)
    } else {
        has_any(&words, BAD) && !ends_well(&words)
    }
}

/// Works like [`is_bad`], and also counts a state such as `HEALTH_WARN`. As a condition, a warning is mostly a hint.
pub(super) fn is_bad_state(state: &str) -> bool {
    is_bad(state) || has_any(&words_of(state), &["warn", "warning"])
}

/// Returns whether a name says only that something good has not happened yet, as `NotReady` does.
pub(super) fn is_negated(name: &str) -> bool {
    has_any(&words_of(name), NEGATIONS)
}

pub(super) fn is_paused(name: &str) -> bool {
    let words = words_of(name);
    has_any(&words, PAUSED) && !has_any(&words, NEGATIONS) && !has_any(&words, BAD)
}

pub(super) fn is_fine(state: &str) -> bool {
    FINE.contains(&state.to_lowercase().as_str())
}

/// Returns whether a condition reports a failure, by its type or else by its reason.
pub(super) fn is_failure(condition: &Condition) -> bool {
    let kind = words_of(&condition.kind);
    // Neither value of a condition such as UpgradeAvailable is a failure.
    let is_offer = has_any(&kind, &["upgrade", "update", "updates"]) && has_any(&kind, &["available", "ready"]);
    if is_offer || (condition.severity == "Info" && condition.kind != "Ready") {
        return false;
    }
    if is_bad(&condition.kind) {
        // Argo CD's conditions have no status, and exist only while they apply.
        let is_bare_error = condition.status.is_empty() && condition.kind.ends_with("Error");
        return is_bare_error || condition.status.eq_ignore_ascii_case("true");
    }
    let reason = condition.reason();
    let has_failed = (is_bad(reason) && !is_negated(reason)) || reason.ends_with("DeadlineExceeded");
    match condition.status.to_lowercase().as_str() {
        "false" => has_failed || ends_well(&kind),
        "unknown" => has_failed,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_condition_without_a_status_is_a_failure() {
        for (condition, expected) in [
            (serde_json::json!({"type": "ComparisonError", "message": "no such path"}), true),
            (serde_json::json!({"type": "ComparisonError", "status": "False"}), false),
            (serde_json::json!({"type": "OrphanedResourceWarning"}), false),
        ] {
            assert_eq!(is_failure(&steersman_domain::views::decode(&condition)), expected, "{condition}");
        }
    }

    #[test]
    fn names_are_judged_by_their_words() {
        for name in ["NotReady", "FailedScale", "HEALTH_ERR", "red", "DNSError", "NonCompliant", "FailedNotVisible"] {
            assert!(is_bad(name), "{name}");
        }
        for name in ["", "NoErrors", "Failover", "Registered", "FailureDomainsReady", "NotDegraded", "NodeReady"] {
            assert!(!is_bad(name), "{name}");
        }
        assert_eq!(
            ["ReconcilePaused", "NotPaused", "Unpaused", "StoppedWithError"].map(is_paused),
            [true, false, false, false]
        );
    }
}
