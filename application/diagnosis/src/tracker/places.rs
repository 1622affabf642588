//! Shares a limited number of places among the namespaces, so that no tenant keeps the findings of others from their
//! alerts.

use crate::finding::Finding;
use std::collections::BTreeMap;
use steersman_domain::{Key, Kind};

/// Orders items so that the namespaces take turns. The items of one namespace keep their order.
pub fn in_turns<T>(items: Vec<T>, namespace: impl Fn(&T) -> &str) -> Vec<T> {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    let mut numbered = Vec::with_capacity(items.len());
    for item in items {
        let count = counts.entry(namespace(&item).to_owned()).or_default();
        *count += 1;
        numbered.push((*count, item));
    }
    numbered.sort_by_key(|(turn, _)| *turn);
    numbered.into_iter().map(|(_, item)| item).collect()
}

/// Returns the findings that get a place, given in the order of their importance. If some are left out, the last place
/// says so.
pub(super) fn share(findings: Vec<&Finding>, places: usize) -> Vec<Finding> {
    let mut findings = in_turns(findings, |finding| finding.object.namespace.as_str());
    let surplus = if findings.len() > places { findings.split_off(places.saturating_sub(1)) } else { Vec::new() };
    findings.into_iter().cloned().chain(left_out(&surplus)).collect()
}

fn left_out(surplus: &[&Finding]) -> Option<Finding> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for finding in surplus {
        *counts.entry(finding.object.namespace.as_str()).or_default() += 1;
    }
    let (namespace, count) = counts.into_iter().max_by_key(|(_, count)| *count)?;
    let total = surplus.len();
    let (name, whose, command) = match namespace {
        "" => ("kube-system", "without a namespace", "steer why".to_owned()),
        _ => (namespace, "in this namespace", format!("steer why -n {namespace}")),
    };
    let cause = format!("{total} findings are omitted from alerts and metrics, {count} of them {whose}");
    let mut finding = Finding::error(&Key::cluster(Kind::Namespace, name), "FindingsLeftOut", cause);
    finding.severity = surplus.iter().map(|finding| finding.severity).min()?;
    Some(finding.remedy(format!("See them with `{command}`.")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crowded_namespace_takes_only_the_places_that_the_others_leave() {
        let crash = |namespace, name: &str| Finding::error(&Key::new(Kind::Pod, namespace, name), "Crashed", "");
        let mut findings: Vec<Finding> = (0..9).map(|number| crash("crowded", &number.to_string())).collect();
        findings.push(crash("shop", "web").into_warning());
        let placed = share(findings.iter().collect(), 4);
        let names: Vec<String> = placed.iter().map(|finding| finding.object.to_string()).collect();
        assert_eq!(names, ["pod/0", "pod/web", "pod/1", "namespace/crowded"]);
        assert!(placed[3].cause.starts_with("7 findings are omitted"), "{}", placed[3]);
        assert_eq!(share(findings.iter().collect(), 10).len(), 10);
    }
}
