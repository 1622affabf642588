//! Failures behind pods that are ready. This takes requests for each pod, so some pods stand for all.

use super::logs::LOG_ERRORS;
use super::{exits, logs, probes, restarts, usage};
use crate::checks::check;
use crate::checks::cluster::access;
use crate::checks::configuration::sources;
use crate::checks::network::{neighbours, reachability, sockets};
use crate::facts::observed::Observed;
use crate::finding::{Finding, named};
use crate::scene::Subject;
use crate::view::View;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use steersman_domain::compose::is_stopped;
use steersman_domain::{Key, Object, Pod, ProbeKind, Str};

/// The number of pods that stand for a workload.
const PODS_PER_WORKLOAD: usize = 3;
/// The number of ready pods that one diagnosis examines.
const MAX_PODS: usize = 200;
/// The same for one namespace.
const MAX_PODS_OF_NAMESPACE: usize = 50;
/// The components of Kubernetes log errors in their normal work. They are examined if the user names them.
const SYSTEM_NAMESPACE: &str = "kube-system";

/// A workload with its ready pods, newest first.
struct Ready<'a> {
    workload: Key,
    pods: Vec<&'a Pod>,
}

/// The numbers of the pods that have been examined.
#[derive(Default)]
struct Places {
    total: usize,
    by_namespace: BTreeMap<Str, usize>,
}

impl Places {
    /// Counts a pod, unless it exceeds a limit.
    fn take(&mut self, namespace: &Str) -> bool {
        let of_namespace = self.by_namespace.entry(namespace.clone()).or_default();
        let is_free = self.total < MAX_PODS && *of_namespace < MAX_PODS_OF_NAMESPACE;
        if is_free {
            self.total += 1;
            *of_namespace += 1;
        }
        is_free
    }
}

/// Checks an object, then its ready pods, then the ready pods of all that they depend on.
pub(crate) fn check_in_depth(view: &View<'_>, object: &Object) -> Vec<Finding> {
    let mut findings = check(view, object);
    findings.extend(neighbours::check_neighbours(view, object));
    findings.extend(check_ready_pods(view));
    findings.into_iter().map(|finding| finding.affecting(&object.key())).collect()
}

/// Examines the ready pods among those that have been checked so far. Each workload gets a place for its newest pod
/// before any gets a second one.
pub(crate) fn check_ready_pods(view: &View<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut places = Places::default();
    let mut seen = BTreeSet::new();
    let mut examined = Vec::new();
    // Following a call checks the pods of its Service, so each pass finds the next link of the chains.
    loop {
        let mut workloads = ready_workloads(view);
        workloads.retain(|ready| seen.insert(ready.workload.clone()));
        if workloads.is_empty() {
            break;
        }
        for ready in workloads.into_iter().filter(|ready| view.has_budget(&ready.workload.namespace)) {
            if places.take(&ready.workload.namespace) {
                let of_newest = sample(view, &ready.workload, ready.pods[0]);
                examined.push((ready, of_newest));
            } else {
                view.skip_detail("ready pods", &named(&ready.workload), "there are too many; specify one of them");
            }
        }
    }
    for (ready, of_newest) in examined {
        findings.extend(with_older_pods(view, &ready, of_newest, &mut places));
    }
    findings
}

/// Examines further pods of a workload, since one replica can fail alone.
fn with_older_pods(
    view: &View<'_>,
    ready: &Ready<'_>,
    mut findings: Vec<Finding>,
    places: &mut Places,
) -> Vec<Finding> {
    let Ready { workload, pods } = ready;
    let mut examined = 1;
    for pod in pods.iter().take(PODS_PER_WORKLOAD).skip(1) {
        if view.has_budget(&workload.namespace) && places.take(&workload.namespace) {
            findings.extend(sample(view, workload, pod));
            examined += 1;
        }
    }
    if examined > 1 {
        name_single_pod(&mut findings, examined);
    }
    let left_out = pods.len() - examined;
    if left_out > 0 && view.is_named() {
        let what = format!("{left_out} of the {} ready pods of {}", pods.len(), named(workload));
        view.skip(what, "the newest ones were checked instead");
    }
    findings
}

/// Names the pod with errors in its log, if the other examined pods have none.
fn name_single_pod(findings: &mut [Finding], examined: usize) {
    let mut of_logs = findings.iter_mut().filter(|finding| finding.reason == LOG_ERRORS);
    if let (Some(only), None) = (of_logs.next(), of_logs.next())
        && let Some(pod) = &only.witness
    {
        let remedy = format!("{} Of the {examined} pods that were examined, only {} fails.", only.remedy, pod.name);
        only.remedy = remedy.trim_start().to_owned();
    }
}

/// Returns the workloads with ready pods. The namespaces take turns, and each begins with its latest change.
fn ready_workloads<'a>(view: &View<'a>) -> Vec<Ready<'a>> {
    let mut pods = view.pods_without_error();
    pods.retain(|pod| {
        pod.is_ready() && (*view.subject != Subject::Cluster || pod.metadata.namespace != SYSTEM_NAMESPACE)
    });
    pods.sort_by_key(|pod| Reverse(pod.metadata.creation_timestamp));
    let mut turns: BTreeMap<&str, usize> = BTreeMap::new();
    let mut workloads: BTreeMap<Key, (usize, Vec<&Pod>)> = BTreeMap::new();
    for pod in pods {
        let (_, of_workload) = workloads.entry(view.workload(pod)).or_insert_with(|| {
            let turn = turns.entry(&pod.metadata.namespace).and_modify(|turn| *turn += 1).or_default();
            (*turn, Vec::new())
        });
        of_workload.push(pod);
    }
    let mut workloads = Vec::from_iter(workloads);
    workloads.sort_by_key(|(_, (turn, _))| *turn);
    workloads.into_iter().map(|(workload, (_, pods))| Ready { workload, pods }).collect()
}

fn sample(view: &View<'_>, workload: &Key, pod: &Pod) -> Vec<Finding> {
    let findings = view.on_account_of(&workload.namespace, || ready_pod(view, pod));
    findings.into_iter().map(|finding| finding.affecting(workload)).collect()
}

fn ready_pod(view: &View<'_>, pod: &Pod) -> Vec<Finding> {
    if is_stopped(pod) {
        return Vec::new();
    }
    let mut findings = Vec::new();
    for container in Observed::all(pod) {
        if container.status.state.running.is_none() {
            continue;
        }
        findings.extend(logs::logged_failures(view, container));
        findings.extend(sockets::check_ready(view, container));
        findings.extend(restarts::rising_restarts(view, container));
        findings.extend(usage::throttled(view, container));
        findings.extend(usage::short_of_memory(view, container));
        findings.extend(probes::faltering_probe(view, container, ProbeKind::Liveness));
        findings.extend(probes::faltering_probe(view, container, ProbeKind::Readiness));
        findings.extend(sources::outdated_settings(view, container));
        // This failure is over, so only a user who asks for the workload gets it.
        if view.is_named() {
            findings.extend(exits::earlier_lack_of_memory(view, container));
        }
    }
    findings.extend(reachability::called_services(view, pod));
    // These failures are yet to come, and take the Secrets and the roles of every namespace.
    if view.is_named() {
        findings.extend(sources::lost_configuration(view, pod));
        findings.extend(access::bindings_of(view, pod));
    }
    findings
}
