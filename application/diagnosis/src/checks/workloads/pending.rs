//! Workloads about which it is too early to tell: their pods are not ready or do not listen, but are still within their
//! time.

use crate::finding::{ObjectRef, one_line};
use crate::view::View;
use std::collections::BTreeMap;
use steersman_domain::{Key, Kind, Pod};

/// The number of workloads that are named. After the start of a cluster, all of them are pending.
const MAX_NAMED: usize = 10;

pub(crate) fn pending_rollouts(view: &View<'_>) -> Vec<String> {
    let mut waiting: BTreeMap<Key, Vec<&Pod>> = BTreeMap::new();
    for pod in view.pods_without_error() {
        if !pod.is_ready() && !view.has_findings(pod) {
            waiting.entry(view.workload(pod)).or_default().push(pod);
        }
    }
    let mut lines: Vec<String> =
        waiting.iter().take(MAX_NAMED).map(|(workload, pods)| describe_wait(view, workload, pods)).collect();
    let unsettled = view.unsettled.borrow();
    lines.extend(unsettled.iter().take(MAX_NAMED - lines.len()).cloned());
    if let further @ 1.. = waiting.len() + unsettled.len() - lines.len() {
        lines.push(format!("{further} more"));
    }
    lines
}

fn describe_wait(view: &View<'_>, workload: &Key, pods: &[&Pod]) -> String {
    let name = ObjectRef::from(workload).with_namespace();
    let count = if pods.len() == 1 { "1 pod is".to_owned() } else { format!("{} pods are", pods.len()) };
    let state = match workload.kind {
        Kind::Pod => format!("{name} is not ready yet"),
        Kind::Job | Kind::CronJob => format!("{name}: {count} not ready yet"),
        _ => format!("{name} is rolling out: {count} not ready yet"),
    };
    match pods.iter().find_map(|pod| Some((pod, *view.warnings("Pod", &pod.metadata).first()?))) {
        Some((pod, warning)) => one_line(&view.mask_of(pod).apply(&format!("{state}; {}", warning.message))),
        None => state,
    }
}
