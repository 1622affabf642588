//! Selectors that match no pod, whether they belong to a Service, a disruption budget or a NetworkPolicy.

use crate::cost::COMPARISON;
use crate::finding::named;
use crate::near::{self, Candidate, NearMiss};
use crate::view::{View, controller_key};
use steersman_domain::{Key, Kind, Map, Pod, Resource as _, Str};

/// A selector that matches neither a pod nor the template of a workload.
pub(crate) struct Unmatched {
    /// The selector as text, such as `app=web`.
    pub(crate) selector: String,
    /// The workload or the pod that was probably meant.
    pub(crate) near_miss: Option<NearMiss<Key>>,
}

impl Unmatched {
    /// Describes the mismatch. `holder` is the subject of the sentence, such as "it" or "a rule".
    pub(crate) fn cause(&self, holder: &str) -> String {
        let cause = format!("{holder} selects {}, but no pod matches", self.selector);
        match &self.near_miss {
            Some(near) => format!("{cause}; {} has {}", named(&near.owner), near.has),
            None => cause,
        }
    }
}

/// Returns the mismatch if a selector certainly matches no pod, and no workload would create a pod that it matches.
pub(crate) fn unmatched(view: &View<'_>, namespace: &str, selector: &Map<Str>) -> Option<Unmatched> {
    if !view.knows(Kind::Pod, namespace) || selector.is_empty() || !view.selected(namespace, selector).is_empty() {
        return None;
    }
    if !view.workloads_with(namespace, selector).is_empty() {
        return None;
    }
    let templates = view.templates(namespace).into_iter();
    let mut candidates =
        Vec::from_iter(templates.map(|(workload, labels)| Candidate { owner: workload.key(), labels }));
    for pod in view.all::<Pod>(namespace) {
        // The other pods are represented by the templates of their workloads.
        if controller_key(&pod.metadata).is_none() {
            candidates.push(Candidate { owner: pod.key(), labels: &pod.metadata.labels });
        }
    }
    view.spend(namespace, candidates.len() * COMPARISON);
    Some(Unmatched { selector: near::text(selector), near_miss: near::labels(selector, candidates) })
}
