//! The cluster's own signer for pods with its trust bundle, and the removal of the old requests of all signers.

use super::api_access::ApiBoard;
use super::cleanup::delete;
use crate::authority::announcement;
use crate::client::{Part, Write};
use crate::controllers::{Moment, Outcome, Reconciler};
use crate::pod_certificates::{CertificateError, Denial, PodNames, PodSigner};
use crate::snapshot::Snapshot;
use crate::wall_clock::before;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::certificates::{
    CLUSTER_SIGNER, DENIED, FAILED, ISSUED, PodRequest, RequestSpec, RequestStatus, TrustBundle,
};
use steersman_domain::dynamic::Dynamic;
use steersman_domain::dynamic::builtin::{CLUSTER_TRUST_BUNDLE, POD_CERTIFICATE_REQUEST};
use steersman_domain::ports::Change;
use steersman_domain::{Condition, Key, Object, Pod, Time};

/// The ClusterTrustBundle of the signer.
const BUNDLE: &str = "steersman.io:pod:cluster";
/// The age at which a request is deleted, as in Kubernetes. A node that still lacks the certificate then asks again.
const REQUEST_LIFETIME: Duration = Duration::from_secs(15 * 60);
/// Longest lifetime of a certificate. None can be revoked.
const MAX_LIFETIME: Duration = Duration::from_secs(24 * 3600);
/// Certificates are backdated for peers whose clock is slow. Kubernetes allows less than five minutes.
const BACKDATING: Duration = Duration::from_secs(120);

/// The controller. Stateless.
#[derive(Clone, Debug)]
pub(crate) struct PodCertificates(pub(crate) Arc<ApiBoard>);

fn bundle_key() -> Key {
    CLUSTER_TRUST_BUNDLE.key("", BUNDLE)
}

impl Reconciler for PodCertificates {
    fn name(&self) -> &'static str {
        "pod-certificate-controller"
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        let key = change.key();
        if POD_CERTIFICATE_REQUEST.contains(key) {
            let mut keys = vec![key.clone()];
            if snapshot.object(&bundle_key()).is_none() {
                keys.push(bundle_key());
            }
            keys
        } else if CLUSTER_TRUST_BUNDLE.contains(key) && key.name.as_str() == BUNDLE || *key == announcement() {
            vec![bundle_key()]
        } else {
            Vec::new()
        }
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        let mut keys: Vec<Key> = snapshot.dynamic(&POD_CERTIFICATE_REQUEST).map(Object::key).collect();
        if self.publisher(snapshot).is_some() {
            keys.push(bundle_key());
        }
        keys
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        let mut outcome = Outcome::default();
        if CLUSTER_TRUST_BUNDLE.contains(key) {
            if let Some(signer) = self.publisher(snapshot) {
                publish(signer, snapshot.object(key), &mut outcome);
            }
            return outcome;
        }
        let Some(object) = snapshot.object(key).filter(|object| !object.meta().is_deleting()) else { return outcome };
        let expiry = object.meta().creation_timestamp.unwrap_or(now.time).after(REQUEST_LIFETIME);
        if now.time >= expiry {
            outcome.writes.push(delete(object));
            return outcome;
        }
        outcome.requeue_after(expiry.since(now.time));
        if let Some(request) = PodRequest::of(object)
            && let Some(dynamic) = Dynamic::of(object)
            && request.spec.signer_name == CLUSTER_SIGNER
            && request.status.verdict().is_none()
        {
            let pod = snapshot.get::<Pod>(&key.namespace, &request.spec.pod_name);
            let status = self.answer(&request.spec, pod.map(Arc::as_ref), now.time.truncated());
            outcome.why.extend(status.verdict().map(|verdict| verdict.message.to_string()));
            outcome.writes.push(Write::Update(dynamic.with_status(&json!(status)), Part::Status));
        }
        outcome
    }
}

impl PodCertificates {
    /// Returns the signer if its trust bundle is to exist.
    fn publisher(&self, snapshot: &Snapshot) -> Option<&dyn PodSigner> {
        let signer = self.0.pod_signer()?;
        let has_requests = snapshot.dynamic(&POD_CERTIFICATE_REQUEST).next().is_some();
        (has_requests || !signer.publishes_on_demand()).then_some(signer)
    }

    fn answer(&self, request: &RequestSpec, pod: Option<&Pod>, now: Time) -> RequestStatus {
        let names = match pod.ok_or(Denial::NoSuchPod).and_then(|pod| PodNames::of(request, pod)) {
            Ok(names) => names,
            Err(denial) => return with_verdict(DENIED, denial.reason(), denial.to_string(), now),
        };
        let lifetime = Duration::from_secs(request.max_expiration_seconds.unsigned_abs()).min(MAX_LIFETIME);
        let from = before(now, BACKDATING);
        let until = from.after(lifetime);
        let signer = self.0.pod_signer().ok_or(CertificateError::NoAuthority);
        match signer.and_then(|signer| signer.sign(&request.stub(), &names, from, until)) {
            Ok(chain) => {
                let mut status = with_verdict(ISSUED, "Signed", format!("issued for {}", names.uri), now);
                status.certificate_chain = chain;
                status.not_before = Some(from);
                // The second half is the time for which the pod can do without the servers.
                status.begin_refresh_at = Some(from.after(lifetime / 2));
                status.not_after = Some(until);
                status
            }
            Err(error) => with_verdict(FAILED, "CannotSign", error.to_string(), now),
        }
    }
}

fn with_verdict(verdict: &str, reason: &str, message: String, now: Time) -> RequestStatus {
    let mut status = RequestStatus::default();
    status.conditions.push(Condition::new(verdict, true, reason, message, now));
    status
}

/// Creates the trust bundle, or corrects it.
fn publish(signer: &dyn PodSigner, old: Option<&Object>, outcome: &mut Outcome) {
    let published = old.and_then(TrustBundle::of).unwrap_or_default().trust_bundle;
    let certificates = match signer.trust_bundle(&published) {
        Ok(certificates) if certificates == published => return,
        Ok(certificates) => certificates,
        Err(error) => {
            outcome.why.push(format!("failed to create the signer's certificate: {error}"));
            return;
        }
    };
    let bundle = json!({"apiVersion": "certificates.k8s.io/v1", "metadata": {"name": BUNDLE},
        "spec": {"signerName": CLUSTER_SIGNER, "trustBundle": certificates}});
    let Ok(mut bundle) = CLUSTER_TRUST_BUNDLE.object(bundle) else { return };
    match old {
        Some(old) => {
            *bundle.meta_mut() = old.meta().clone();
            outcome.writes.push(Write::Update(bundle, Part::Main));
        }
        None => outcome.writes.push(Write::Create(bundle)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controllers::garbage::cluster::START;
    use crate::pod_certificates::SimulatedCryptography;
    use steersman_domain::Kind;
    use steersman_domain::validate::{validate_create, validate_update};

    fn controller() -> PodCertificates {
        let board = ApiBoard::default();
        board.set_pod_signer(Arc::new(SimulatedCryptography));
        PodCertificates(Arc::new(board))
    }

    fn request(signer: &str, pod: &str, seconds: i64) -> Object {
        let spec = json!({"signerName": signer, "podName": pod, "podUID": "1", "serviceAccountName": "default",
            "nodeName": "n", "maxExpirationSeconds": seconds});
        let metadata = json!({"name": "r", "namespace": "d", "creationTimestamp": START});
        POD_CERTIFICATE_REQUEST.object(json!({"metadata": metadata, "spec": spec})).unwrap()
    }

    /// Reconciles a key in a cluster with these objects and the pod `p`.
    fn reconcile(mut controller: PodCertificates, objects: &[&Object], key: &Key, age: Duration) -> Outcome {
        let sources = json!([{"podCertificate": {"signerName": CLUSTER_SIGNER}}]);
        let spec = json!({"nodeName": "n", "volumes": [{"name": "v", "projected": {"sources": sources}}]});
        let pod = json!({"metadata": {"name": "p", "namespace": "d", "uid": "1"}, "spec": spec});
        let pod = Object::from_value(Kind::Pod, pod).unwrap();
        let mut snapshot = Snapshot::default();
        snapshot.insert(&pod.key(), &pod);
        for object in objects {
            snapshot.insert(&object.key(), object);
        }
        controller.reconcile(&snapshot, key, Moment { time: START.after(age), monotonic: age })
    }

    /// Returns the status that the controller writes, which the API must accept.
    fn answer(controller: PodCertificates, request: &Object) -> RequestStatus {
        let outcome = reconcile(controller, &[request], &request.key(), Duration::ZERO);
        let [Write::Update(answered, Part::Status)] = &outcome.writes[..] else { panic!("{outcome:?}") };
        assert_eq!(validate_update(answered, request), []);
        PodRequest::of(answered).unwrap().status
    }

    #[test]
    fn a_certificate_lasts_as_long_as_the_pod_accepts_and_at_most_a_day() {
        for (accepted, expected) in [(3600, 3600), (3601, 3601), (7_862_400, 86_400)] {
            let status = answer(controller(), &request(CLUSTER_SIGNER, "p", accepted));
            assert!(status.is_issued(), "{status:?}");
            assert_eq!(status.not_after.unwrap().since(status.not_before.unwrap()).as_secs(), expected);
        }
    }

    #[test]
    fn a_request_without_a_pod_is_denied_and_one_without_an_authority_fails() {
        let denied = answer(controller(), &request(CLUSTER_SIGNER, "other", 3600));
        assert_eq!(denied.verdict().unwrap().kind, DENIED);
        let failed = answer(PodCertificates(Arc::default()), &request(CLUSTER_SIGNER, "p", 3600));
        assert_eq!(failed.verdict().unwrap().kind, FAILED);
    }

    #[test]
    fn the_requests_of_other_signers_are_only_removed() {
        let request = request("example.com/a", "p", 3600);
        let young = reconcile(controller(), &[&request], &request.key(), Duration::from_secs(60));
        assert_eq!((young.writes.len(), young.requeue_after), (0, Some(Duration::from_secs(840))));
        let old = reconcile(controller(), &[&request], &request.key(), REQUEST_LIFETIME);
        assert_eq!(old.writes, [delete(&request)]);
    }

    #[test]
    fn the_trust_bundle_is_published_and_corrected() {
        let request = request(CLUSTER_SIGNER, "p", 3600);
        let created = reconcile(controller(), &[&request], &bundle_key(), Duration::ZERO);
        let [Write::Create(bundle)] = &created.writes[..] else { panic!("{created:?}") };
        assert_eq!(validate_create(bundle), []);
        assert!(reconcile(controller(), &[&request, bundle], &bundle_key(), Duration::ZERO).is_converged());

        let mut changed = Dynamic::of(bundle).unwrap().value();
        changed["spec"]["trustBundle"] = "another".into();
        let changed = CLUSTER_TRUST_BUNDLE.object(changed).unwrap();
        let corrected = reconcile(controller(), &[&request, &changed], &bundle_key(), Duration::ZERO);
        assert_eq!(corrected.writes, [Write::Update(bundle.clone(), Part::Main)]);
    }
}
