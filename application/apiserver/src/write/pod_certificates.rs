//! Writes of ClusterTrustBundles and PodCertificateRequests: their keys and certificates, the rights of signers, and
//! the requests that a node may make. The rules are those of Kubernetes' admission plugins ClusterTrustBundleAttest
//! and NodeRestriction.

use super::WriteRequest;
use crate::access::attributes::{Attributes, Decision};
use crate::access::signer::CertificateSigner;
use crate::status::Failure;
use std::collections::BTreeMap;
use steersman_application::client::{ApiError, Client as _, Part};
use steersman_application::service_account::account_of;
use steersman_domain::certificates::{
    CERTIFICATE, CertificateProjection, MAX_BUNDLE_BYTES, MAX_CHAIN_BYTES, MAX_STUB_BYTES, PemBlock, PodRequest,
    RequestSpec, RequestStatus, TrustBundle,
};
use steersman_domain::dynamic::Dynamic;
use steersman_domain::dynamic::builtin::POD_CERTIFICATE_REQUEST;
use steersman_domain::validate::{FieldError, FieldErrorKind};
use steersman_domain::{Key, Kind, Object, Pod, Time, Uid};

/// The distance of `notBefore` from the server's time that is too large.
const MAX_SKEW_SECONDS: u64 = 300;
/// The verb that lets a node ask a signer which the pod does not name.
const REQUEST_ANY: &str = "request-serviceaccounts-podcertificate-signer";
const CHAIN: &str = "status.certificateChain";

impl WriteRequest<'_> {
    /// Checks the certificates of a ClusterTrustBundle, and that its writer may speak for its signer.
    pub(super) async fn admit_trust_bundle(&self, object: &Object, old: Option<&Object>) -> Result<(), Failure> {
        let key = object.key();
        let bundle = TrustBundle::of(object).unwrap_or_default();
        let is_changed = old.and_then(TrustBundle::of).is_none_or(|old| old.trust_bundle != bundle.trust_bundle);
        // The validation of the object reports a text that is too long.
        if is_changed && bundle.trust_bundle.len() <= MAX_BUNDLE_BYTES {
            check_anchors(self.server.signer(), &bundle.trust_bundle).map_err(|error| rejected(&key, error))?;
        }
        let signer = &bundle.signer_name;
        let is_exempt = signer.is_empty() || old.is_some_and(|old| says_the_same(object, old));
        if is_exempt || self.may_for_signer("attest", signer).await? {
            return Ok(());
        }
        let message = format!("user not permitted to attest for signerName {signer:?}");
        Err(ApiError::Forbidden { key, message }.into())
    }

    /// Checks a PodCertificateRequest, and restricts it to what its writer may change.
    pub(super) async fn admit_pod_request(&self, mut object: Object, old: Option<&Object>) -> Result<Object, Failure> {
        let key = object.key();
        let request = PodRequest::of(&object).unwrap_or_default();
        let Some(old) = old else {
            check_stub(self.server.signer(), &request.spec).map_err(|error| rejected(&key, error))?;
            if let Some(node) = self.identity.user.node() {
                self.check_request_of_node(node, &key, &request.spec).await?;
            }
            return Ok(object);
        };
        if self.address.part() != Part::Status {
            return Ok(object);
        }
        let meta = object.meta_mut();
        meta.labels = old.meta().labels.clone();
        meta.annotations = old.meta().annotations.clone();
        meta.finalizers = old.meta().finalizers.clone();
        meta.owner_references = old.meta().owner_references.clone();
        let before = PodRequest::of(old).unwrap_or_default().status;
        if request.status == before {
            return Ok(object);
        }
        let signer = &request.spec.signer_name;
        if !self.may_for_signer("sign", signer).await? {
            let detail =
                format!("User {:?} is not permitted to \"sign\" for signer {signer:?}", self.identity.user.name);
            return Err(rejected(&key, FieldError::new(FieldErrorKind::Forbidden, "spec.signerName", detail)).into());
        }
        let is_first_answer = request.status.is_issued() && before.verdict().is_none();
        if is_first_answer && request.status.certificate_chain.len() <= MAX_CHAIN_BYTES {
            let checked = check_chain(self.server.signer(), &request.spec, &request.status, self.api().now());
            checked.map_err(|error| rejected(&key, error))?;
        }
        Ok(object)
    }

    /// Checks that a request is about a pod of the node that makes it. Signers rely on every name and uid in it.
    async fn check_request_of_node(&self, node: &str, key: &Key, spec: &RequestSpec) -> Result<(), Failure> {
        let forbidden = |message: String| Failure::from(ApiError::Forbidden { key: key.clone(), message });
        if spec.node_name != node {
            return Err(forbidden(format!("spec.nodeName is {:?}, not the requesting node {node:?}", spec.node_name)));
        }
        let namespace = key.namespace.as_str();
        let name = &spec.pod_name;
        let stored = self.api().get(&Key::new(Kind::Pod, namespace, name)).await?;
        let Some(pod) = stored.typed::<Pod>().filter(|pod| pod.spec.node_name == node) else {
            return Err(forbidden(format!("pod \"{namespace}/{name}\" is not running on node {node:?}")));
        };
        let account = account_of(pod);
        if spec.service_account_name != account.name {
            return Err(forbidden(format!("pod \"{namespace}/{name}\" has the service account {:?}", account.name)));
        }
        let uids = [
            ("podUID", spec.pod_uid == pod.metadata.uid),
            ("nodeUID", spec.node_uid == self.uid_of(&Key::cluster(Kind::Node, node)).await?),
            ("serviceAccountUID", spec.service_account_uid == self.uid_of(&account).await?),
        ];
        if let Some((field, _)) = uids.iter().find(|(_, is_current)| !is_current) {
            return Err(forbidden(format!("spec.{field} does not match the uid of the current object with that name")));
        }
        let signer = &spec.signer_name;
        if CertificateProjection::of_pod(pod).any(|source| source.signer_name == *signer) {
            return Ok(());
        }
        let resource = signer.replace('/', ":");
        let attributes = Attributes {
            verb: REQUEST_ANY,
            group: &POD_CERTIFICATE_REQUEST.group,
            resource: &resource,
            namespace,
            name: &account.name,
            ..Attributes::default()
        };
        match self.server.decide(&self.identity.user, &attributes).await? {
            Decision::Allowed(_) => Ok(()),
            Decision::Denied(_) => Err(forbidden(format!(
                "pod \"{namespace}/{name}\" does not mount a podCertificate projected volume for signer {signer:?}"
            ))),
        }
    }

    async fn uid_of(&self, key: &Key) -> Result<Uid, ApiError> {
        Ok(self.api().get(key).await?.object.meta().uid.clone())
    }
}

fn rejected(key: &Key, error: FieldError) -> ApiError {
    ApiError::Invalid { key: key.clone(), errors: vec![error] }
}

fn invalid(path: &str, detail: impl Into<String>) -> FieldError {
    FieldError::new(FieldErrorKind::Invalid, path, detail)
}

/// Returns whether an update changes nothing that a reader of the bundle acts on, as when a finalizer is removed.
fn says_the_same(new: &Object, old: &Object) -> bool {
    Dynamic::of(new).map(Dynamic::content) == Dynamic::of(old).map(Dynamic::content)
        && new.meta().labels == old.meta().labels
        && new.meta().annotations == old.meta().annotations
}

/// Checks that a text consists of distinct certificates of authorities.
fn check_anchors(x509: &dyn CertificateSigner, text: &str) -> Result<(), FieldError> {
    let fault = |detail: String| invalid("spec.trustBundle", detail).value("<value omitted>");
    let blocks = PemBlock::all(text);
    if blocks.is_empty() {
        return Err(fault("at least one trust anchor must be provided".into()));
    }
    let mut seen = BTreeMap::new();
    for (at, block) in blocks.iter().enumerate() {
        if block.label != CERTIFICATE {
            return Err(fault(format!("entry {at} has bad block type: {}", block.label)));
        }
        if block.has_headers {
            return Err(fault(format!("entry {at} has PEM block headers")));
        }
        let Some(certificate) = x509.inspect(&block.der) else {
            return Err(fault(format!("entry {at} does not parse as X.509")));
        };
        if !certificate.is_authority {
            return Err(fault(format!("entry {at} does not have the CA bit set")));
        }
        if let Some(first) = seen.insert(&block.der, at) {
            return Err(fault(format!("duplicate trust anchor (indices [{first} {at}])")));
        }
    }
    Ok(())
}

fn check_stub(x509: &dyn CertificateSigner, spec: &RequestSpec) -> Result<(), FieldError> {
    const PATH: &str = "spec.stubPKCS10Request";
    let stub = spec.stub();
    if stub.is_empty() {
        return Err(FieldError::new(FieldErrorKind::Required, PATH, ""));
    }
    if stub.len() > MAX_STUB_BYTES {
        let detail = format!("may not be more than {MAX_STUB_BYTES} bytes");
        return Err(FieldError::new(FieldErrorKind::TooLong, PATH, detail));
    }
    x509.requested_key(&stub).map(drop).map_err(|error| invalid(PATH, error.to_string()))
}

/// Checks that an issued chain is for the requested key, and has the times of the status.
fn check_chain(
    x509: &dyn CertificateSigner,
    spec: &RequestSpec,
    status: &RequestStatus,
    now: Time,
) -> Result<(), FieldError> {
    let mut certificates = Vec::new();
    for block in PemBlock::all(&status.certificate_chain) {
        if block.label != CERTIFICATE {
            return Err(invalid(CHAIN, "issued certificate chain must consist entirely of CERTIFICATE PEM blocks"));
        }
        let place = if certificates.is_empty() { "leaf" } else { "intermediate" };
        let Some(certificate) = x509.inspect(&block.der) else {
            return Err(invalid(CHAIN, format!("{place} certificate does not parse as valid X.509")));
        };
        certificates.push(certificate);
    }
    let Some(leaf) = certificates.first() else {
        return Err(invalid(CHAIN, "issued certificate chain must contain at least one certificate"));
    };
    if let Some(name) = leaf.dns_names.iter().find(|name| name.split('.').any(str::is_empty)) {
        return Err(invalid(CHAIN, "leaf certificate's DNSName should not have an empty label").value(name));
    }
    if !x509.requested_key(&spec.stub()).is_ok_and(|key| key == leaf.public_key) {
        return Err(invalid(CHAIN, "leaf certificate was not issued to the requested public key"));
    }
    // The validation of the object reports a time that is missing.
    if status.not_before.is_some_and(|time| time != leaf.not_before) {
        return Err(invalid("status.notBefore", "must be set to the NotBefore time encoded in the leaf certificate"));
    }
    if leaf.not_before.secs().abs_diff(now.secs()) >= MAX_SKEW_SECONDS {
        return Err(invalid("status.notBefore", "must be set to within 5 minutes of kube-apiserver's current time"));
    }
    if status.not_after.is_some_and(|time| time != leaf.not_after) {
        return Err(invalid("status.notAfter", "must be set to the NotAfter time encoded in the leaf certificate"));
    }
    Ok(())
}
