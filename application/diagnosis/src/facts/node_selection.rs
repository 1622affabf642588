//! The nodeSelector and the required nodeAffinity of a pod, and the node that comes closest to them.

use crate::labels::has_labels;
use crate::near::{self, Candidate};
use steersman_domain::jobs::OFFERED;
use steersman_domain::selector::Requirement;
use steersman_domain::{LabelSelectorRequirement, Node, PodSpec};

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
    let pairs = required.node_selector_terms.iter().flat_map(|term| nodes.iter().map(move |node| (term, *node)));
    let misses =
        pairs.map(|(term, node)| (Vec::from_iter(term.match_expressions.iter().filter(|it| fails(node, it))), node));
    // Of equally close nodes, one that has the label says more.
    let (failed, node) = misses.min_by_key(|(failed, node)| {
        (failed.len(), failed.first().is_none_or(|first| !node.metadata.labels.contains_key(&first.key)))
    })?;
    let LabelSelectorRequirement { key, operator, values, .. } = failed.first()?;
    let labels = &node.metadata.labels;
    let similar = near::name(key, labels.keys().map(|own| own.as_str()));
    let has = similar.and_then(|own| Some(format!("{own}={}", labels.get(own)?))).unwrap_or("no such label".to_owned());
    let list = if values.is_empty() { String::new() } else { format!(" [{}]", values.join(", ")) };
    Some(format!("{key} {operator}{list}; node {} has {has}", node.metadata.name))
}

fn fails(node: &Node, expression: &LabelSelectorRequirement) -> bool {
    let LabelSelectorRequirement { key, operator, values, .. } = expression;
    !Requirement::new(key, operator, values).is_ok_and(|it| it.matches(&node.metadata.labels))
}
