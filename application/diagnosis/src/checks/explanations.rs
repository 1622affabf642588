//! Joins a message of a program with the part of its pod that explains the message.

use super::configured::Configuration;
use super::observed::{Explanation, Observed};
use super::{access, callees, compose_projects, files, inside, origins, passwords, pod_network, variables};
use crate::view::View;

/// Returns the explanation of a line of a container's log, or of the message of its runtime.
pub(super) fn of_line(view: &View<'_>, container: Observed<'_>, line: &str) -> Option<Explanation> {
    compose_projects::explain(view, container, line)
        .or_else(|| variables::explain(view, container, line))
        .or_else(|| inside::explain(view, container, line))
        .or_else(|| pod_network::explain(view, container, line))
        .or_else(|| files::file_trouble(view, container, line))
        .or_else(|| inside::explain_further(view, container, line))
}

/// Returns the facts that may lead to the cause of a line without an explanation. They leave the remedy as it is.
pub(super) fn leads(view: &View<'_>, container: Observed<'_>, line: &str, remedy: &str) -> Option<Explanation> {
    let given = Configuration::of(view, container.pod, container.spec);
    let lead = access::rights(view, container.pod, line)
        .or_else(|| callees::lead(view, container.pod, line))
        .or_else(|| origins::origin(view, container, &given, line));
    let mut leads = Vec::from_iter(lead);
    leads.extend(passwords::lead(&given, line));
    leads.extend(origins::oddities(container, &given));
    if leads.is_empty() {
        leads.extend(origins::files_of_settings(container, &given));
    }
    (!leads.is_empty()).then(|| Explanation { why: leads.join(", and "), remedy: remedy.to_owned() })
}
