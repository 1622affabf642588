//! The nodeSelector and the required nodeAffinity of a pod, and the node that comes closest to them.

use crate::labels::has_labels;
use crate::near::{self, Candidate};
use steersman_domain::jobs::OFFERED;
use steersman_domain::selector::Requirement;
use steersman_domain::{LabelSelectorRequirement, Node, NodeSelectorTerm, PodSpec};

/// Returns whether a node meets the nodeSelector and the required nodeAffinity of a pod.
pub(crate) fn is_selected(spec: &PodSpec, node: &Node) -> bool {
    let labels = &node.metadata.labels;
    let required = spec.affinity.as_ref().and_then(|affinity| affinity.node_affinity.as_ref()?.required.as_ref());
    has_labels(labels, &spec.node_selector)
        && required.is_none_or(|required| required.matches(&node.metadata.name, labels))
}

/// Returns the job type or worker type that a pod runs, if none of the nodes offers it.
pub(crate) fn unregistered_function<'a>(spec: &'a PodSpec, nodes: &[&Node]) -> Option<&'a str> {
    let label = spec.node_selector.keys().find(|label| label.starts_with(OFFERED))?;
    let is_offered = nodes.iter().any(|node| node.metadata.labels.contains_key(label));
    if is_offered { None } else { label.strip_prefix(OFFERED) }
}

/// Says why a pod selects none of the nodes.
pub(crate) fn unselected(spec: &PodSpec, nodes: &[&Node]) -> String {
    let selector = &spec.node_selector;
    let labelled: Vec<&Node> =
        nodes.iter().copied().filter(|node| has_labels(&node.metadata.labels, selector)).collect();
    if !labelled.is_empty() {
        let why = "no node matches its required nodeAffinity";
        return unmet_term(spec, &labelled).map_or(why.to_owned(), |term| format!("{why} {term}"));
    }
    let why = format!("no node has the labels {} from its nodeSelector", near::text(selector));
    let candidates = nodes.iter().map(|node| Candidate { owner: &node.metadata.name, labels: &node.metadata.labels });
    match near::labels(selector, candidates) {
        Some(near) => format!("{why}; node {} has {}", near.owner, near.has),
        None => why,
    }
}

/// Names the expression of a required nodeAffinity that the closest node fails, and what that node has.
fn unmet_term(spec: &PodSpec, nodes: &[&Node]) -> Option<String> {
    let required = spec.affinity.as_ref()?.node_affinity.as_ref()?.required.as_ref()?;
    let mut misses = Vec::new();
    for term in &required.node_selector_terms {
        misses.extend(nodes.iter().filter_map(|node| UnmetTerm::of(term, node)).min());
    }
    misses.into_iter().min().map(|miss| miss.description)
}

/// The way in which a node fails a term of a nodeAffinity. The closest node has the smallest value.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct UnmetTerm {
    failed_expressions: usize,
    is_unrelated: bool,
    description: String,
}

impl UnmetTerm {
    fn of(term: &NodeSelectorTerm, node: &Node) -> Option<Self> {
        let labels = &node.metadata.labels;
        let mut failed = term.match_expressions.iter().filter(|expression| {
            !Requirement::new(&expression.key, &expression.operator, &expression.values)
                .is_ok_and(|it| it.matches(labels))
        });
        let LabelSelectorRequirement { key, operator, values, .. } = failed.next()?;
        let (similar, has) = match labels.get(key) {
            Some(own) => {
                let similar = values.iter().find(|value| operator == "In" && near::is_typo(value, own));
                (similar.map(|value| format!("{own} instead of {value}")), format!("{key}={own}"))
            }
            None => {
                let similar = near::name(key, labels.keys().map(|own| own.as_str()));
                (similar.map(|own| format!("the label {own} instead of {key}")), "no such label".to_owned())
            }
        };
        let list = if values.is_empty() { String::new() } else { format!(" [{}]", values.join(", ")) };
        Some(UnmetTerm {
            failed_expressions: 1 + failed.count(),
            is_unrelated: similar.is_none(),
            description: format!("{key} {operator}{list}; node {} has {}", node.metadata.name, similar.unwrap_or(has)),
        })
    }
}
