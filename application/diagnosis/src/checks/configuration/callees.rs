//! Facts about the workloads that a pod calls, which may explain the error of its client.

use crate::facts::calls;
use crate::facts::configured::Configuration;
use crate::finding::named;
use crate::logs::lines::{is_passed_on, is_rejected};
use crate::logs::{Failure, FailureState};
use crate::messages::mentions;
use crate::view::{GRACE, View};
use std::time::Duration;
use steersman_domain::{Key, Kind, PersistentVolumeClaim, Pod, Resource as _};

/// The time within which the errors of a client and of its server belong together.
const SAME_TIME: Duration = Duration::from_secs(30);
/// The number of called Services that are looked at for one line.
const MAX_CALLEES: usize = 3;

/// The phrases by which a client refuses the certificate of a server.
const BAD_CERTIFICATE: &[&str] = &["x509:", "certificate verify", "certificate has expired", "cert_", "pkix path"];

/// Returns a clause about a called workload.
pub(super) fn lead(view: &View<'_>, pod: &Pod, line: &str) -> Option<String> {
    let mut callees = callees(view, pod, line).into_iter();
    if mentions(line, BAD_CERTIFICATE) {
        callees.find_map(|callee| certificate(view, callee))
    } else if is_passed_on(line) || is_rejected(line) {
        callees.find_map(|callee| complaint(view, callee))
    } else {
        callees.find_map(|callee| replaced_claim(view, callee))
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
    let goes_on = |it: &&Failure| it.count > 1 && it.last.is_some() && !view.is_older(it.last, SAME_TIME);
    let failure = failures.iter().filter(goes_on).find(|it| it.state(view.scene.now) != FailureState::Recovered)?;
    Some(format!("meanwhile {} logs: {}", named(&view.workload(callee)), view.mask_of(callee).apply(&failure.line)))
}

fn certificate(view: &View<'_>, callee: &Pod) -> Option<String> {
    let given = Configuration::of(view, callee, callee.spec.containers.first()?);
    let file = given.files.iter().find(|file| file.is_certificate() && !file.key.starts_with("ca"))?;
    Some(format!("the program calls {}, whose certificate is in {}", named(&view.workload(callee)), file.title()))
}

/// Names a claim that a server has got after its creation, while an older claim is left without a pod.
fn replaced_claim(view: &View<'_>, callee: &Pod) -> Option<String> {
    let namespace = &callee.metadata.namespace;
    let (_, name) = callee.claims().next()?;
    let workload = view.workload(callee);
    let claims = view.peek_all(&Key::new(Kind::PersistentVolumeClaim, namespace, ""));
    let mut claims = claims.into_iter().filter_map(PersistentVolumeClaim::from_object);
    let new = claims.clone().find(|claim| claim.metadata.name == name)?;
    let first_apply = view.peek(&workload)?.meta().creation_timestamp?.after(GRACE);
    if new.metadata.creation_timestamp? <= first_apply {
        return None;
    }
    let is_unused = |name| view.scene.snapshot.pods_with(namespace, name).all(|pod| pod.is_terminal());
    let old = claims
        .find(|claim| claim.metadata.creation_timestamp <= Some(first_apply) && is_unused(&claim.metadata.name))?;
    Some(format!(
        "the program calls {}, which now uses the new {}, so its data may still be in the older, unused {}",
        named(&workload),
        named(&new.key()),
        named(&old.key())
    ))
}
