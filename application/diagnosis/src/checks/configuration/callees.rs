//! Facts about the workloads that a pod calls, which may explain the error of its client.

use crate::facts::calls;
use crate::facts::configured::Configuration;
use crate::finding::named;
use crate::logs::FailureState;
use crate::logs::lines::{is_passed_on, is_rejected};
use crate::messages::last_quoted;
use crate::view::View;
use std::time::Duration;
use steersman_domain::{Key, Kind, Pod};

/// The time within which the errors of a client and of its server belong together.
const SAME_TIME: Duration = Duration::from_secs(30);
/// A pod that is this much younger than its claim cannot be the first one on that claim.
const FIRST_POD_TIME: Duration = Duration::from_secs(3);
/// The number of called Services that are looked at for one line.
const MAX_CALLEES: usize = 3;

/// Returns a clause about a called workload.
pub(super) fn lead(view: &View<'_>, pod: &Pod, line: &str) -> Option<String> {
    let mut callees = callees(view, pod, line).into_iter();
    if is_passed_on(line) || is_rejected(line) {
        callees.find_map(|callee| complaint(view, callee))
    } else {
        callees.find_map(|callee| older_data(view, callee, line))
    }
}

/// Returns a ready pod of each other workload that a pod calls.
fn callees<'a>(view: &View<'a>, pod: &Pod, line: &str) -> Vec<&'a Pod> {
    let namespace = &pod.metadata.namespace;
    // A finding reaches the owner of its namespace, who may not read the objects and the logs of another one.
    let services = calls::called_by(view, pod, &[line]).into_iter().filter(|it| it.metadata.namespace == *namespace);
    let selected = services.take(MAX_CALLEES).map(|service| view.selected(namespace, &service.spec.selector));
    let ready = selected.filter_map(|pods| pods.into_iter().find(|other| other.is_ready()));
    ready.filter(|callee| view.workload(callee) != view.workload(pod)).collect()
}

/// Quotes the error that a server logs while the calls of its client fail.
fn complaint(view: &View<'_>, callee: &Pod) -> Option<String> {
    let failures = &view.recent_log(callee, &callee.spec.containers.first()?.name)?.failures;
    let mut repeated =
        failures.iter().filter(|it| it.count > 1 && it.last.is_some() && !view.is_older(it.last, SAME_TIME));
    let failure = repeated.find(|it| it.state(view.scene.now) != FailureState::Recovered)?;
    Some(format!("meanwhile {} logs: {}", named(&view.workload(callee)), view.mask_of(callee).apply(&failure.line)))
}

/// Points out a server whose setting a line quotes, although its data dates from before its pod. Many images create
/// their database or user from a variable only while their volume is empty.
fn older_data(view: &View<'_>, callee: &Pod, line: &str) -> Option<String> {
    let word = last_quoted(line)?;
    let (_, name) = callee.claims().next()?;
    let claim = view.peek(&Key::new(Kind::PersistentVolumeClaim, &callee.metadata.namespace, &name))?.meta();
    if callee.metadata.creation_timestamp? < claim.creation_timestamp?.after(FIRST_POD_TIME) {
        return None;
    }
    let given = Configuration::of(view, callee, callee.spec.containers.first()?);
    let place = given.find(|text| text == word).filter(|setting| !setting.is_secret)?.place;
    let server = named(&view.workload(callee));
    Some(format!("{server} has {word} in {place}, but may have read that only when the claim {name} was still empty"))
}
