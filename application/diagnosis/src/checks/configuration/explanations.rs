//! Joins a message of a program with the part of its pod that explains the message.

use super::{callees, files, inspected_files, origins, passwords, variables};
use crate::checks::cluster::access;
use crate::checks::network::{compose_projects, localhost, pod_network};
use crate::checks::scheduling::rollout_conflicts;
use crate::facts::configured::Configuration;
use crate::facts::observed::{Explanation, Observed};
use crate::finding::Finding;
use crate::view::View;

/// Returns the explanation of a line of a container's log, or of the message of its runtime.
pub(crate) fn of_line(view: &View<'_>, container: Observed<'_>, line: &str) -> Option<Explanation> {
    localhost::explain(view, container.pod, line)
        .or_else(|| compose_projects::started_too_early(view, container, line))
        .or_else(|| variables::explain(view, container, line))
        .or_else(|| inspected_files::explain(view, container, line))
        .or_else(|| rollout_conflicts::explain(view, container, line))
        .or_else(|| pod_network::explain(view, container, line))
        .or_else(|| files::file_trouble(view, container, line))
        .or_else(|| inspected_files::explain_further(view, container, line))
}

/// Quotes a log line in a finding, with its explanation or else with the facts that may lead to one.
pub(crate) fn with_line(view: &View<'_>, container: Observed<'_>, finding: Finding, line: &str) -> Finding {
    match of_line(view, container, line) {
        Some(explanation) => explanation.added_to(finding.logged(line)),
        None => with_leads(view, container, finding.logged(line), line),
    }
}

/// Adds the facts that may lead to the cause of a line without an explanation. They leave the remedy as it is.
pub(crate) fn with_leads(view: &View<'_>, container: Observed<'_>, finding: Finding, line: &str) -> Finding {
    let given = Configuration::of(view, container.pod, container.spec);
    let lead = access::rights(view, container.pod, line)
        .or_else(|| callees::lead(view, container.pod, line))
        .or_else(|| origins::origin(view, container, &given, line));
    let mut leads = Vec::from_iter(lead);
    leads.extend(rollout_conflicts::lead(view, container));
    leads.extend(passwords::lead(&given, line));
    leads.extend(origins::oddities(container, &given));
    if leads.is_empty() {
        leads.extend(origins::files_of_settings(container, &given));
    }
    if leads.is_empty() { finding } else { finding.with_clause(&leads.join(", and ")) }
}
