//! The words by which `why` tells what it has tried from what it has only derived.

use steersman_diagnosis::Diagnosis;

/// Returns the end of the line of a step.
pub(super) fn basis(is_tried: bool) -> &'static str {
    if is_tried { "(tried)" } else { "(derived)" }
}

/// Returns the verdict if no step has failed.
pub(super) fn without_failure(untried: &[String]) -> &'static str {
    if untried.is_empty() { "works" } else { "no obstacle found, but not every path was tested" }
}

/// Returns the verdict of a diagnosis that has no findings.
pub(super) fn without_findings(diagnosis: &Diagnosis) -> &'static str {
    if !diagnosis.pending().is_empty() {
        "It is too early to tell."
    } else if diagnosis.unseen.is_empty() {
        "No problems found."
    } else {
        "No problems found in what was checked."
    }
}

/// Returns a line for each way that was not tried.
pub(super) fn untried_lines(untried: &[String]) -> String {
    untried.iter().map(|way| format!("Not tried: {way}\n")).collect()
}
