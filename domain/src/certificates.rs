//! ClusterTrustBundles, PodCertificateRequests, and the projected volume sources that refer to them.

mod pem;
mod projections;

use crate::dynamic::Dynamic;
use crate::dynamic::builtin::{CLUSTER_TRUST_BUNDLE, POD_CERTIFICATE_REQUEST};
use crate::{Condition, Map, Object, Str, Time, Uid};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
pub use pem::{CERTIFICATE, PemBlock, distinct_certificates};
pub use projections::{BUNDLE_SOURCE, BundleProjection, CERTIFICATE_SOURCE, CertificateProjection};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The pod certificate signer that is built into every cluster.
pub const CLUSTER_SIGNER: &str = "steersman.io/pod";
/// The key types that nodes can generate. Kubernetes has three more, which the cryptography library does not support.
pub const GENERATED_KEY_TYPES: [&str; 3] = ["ECDSAP256", "ECDSAP384", "ED25519"];
/// The default `maxExpirationSeconds` for a request.
pub const DEFAULT_EXPIRATION_SECONDS: i64 = 24 * 3600;
/// Maximum size of `spec.trustBundle`.
pub const MAX_BUNDLE_BYTES: usize = 1024 * 1024;
/// Maximum size of `status.certificateChain`.
pub const MAX_CHAIN_BYTES: usize = 100 * 1024;
/// Maximum size of `spec.stubPKCS10Request`.
pub const MAX_STUB_BYTES: usize = 10 * 1024;

/// The condition set on a request once its certificate is issued.
pub const ISSUED: &str = "Issued";
/// The condition set on a request that the signer denies.
pub const DENIED: &str = "Denied";
/// The condition set on a request if the signer cannot issue a certificate.
pub const FAILED: &str = "Failed";

/// The spec of a ClusterTrustBundle.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct TrustBundle {
    /// The signer that the bundle belongs to, or empty if there is none.
    pub signer_name: Str,
    /// The CA certificates, as PEM.
    pub trust_bundle: String,
}

impl TrustBundle {
    /// Returns an object's spec, or `None` if the object is of another kind.
    pub fn of(object: &Object) -> Option<Self> {
        if CLUSTER_TRUST_BUNDLE.contains(&object.key()) { spec_of(object) } else { None }
    }
}

/// A PodCertificateRequest without its metadata.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct PodRequest {
    /// The node's request.
    pub spec: RequestSpec,
    /// The signer's response.
    pub status: RequestStatus,
}

impl PodRequest {
    /// Decodes an object, or returns `None` if it is of another kind.
    pub fn of(object: &Object) -> Option<Self> {
        if !POD_CERTIFICATE_REQUEST.contains(&object.key()) {
            return None;
        }
        let status = RequestStatus::of(&Dynamic::of(object)?.status_value());
        Some(PodRequest { spec: spec_of(object)?, status })
    }
}

/// The spec of a PodCertificateRequest.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct RequestSpec {
    /// The signer that should issue the certificate.
    pub signer_name: Str,
    /// The pod's name, in the request's namespace.
    pub pod_name: Str,
    /// Uid of the pod.
    #[serde(rename = "podUID")]
    pub pod_uid: Uid,
    /// Name of the pod's service account.
    pub service_account_name: Str,
    /// Uid of the pod's service account.
    #[serde(rename = "serviceAccountUID")]
    pub service_account_uid: Uid,
    /// Name of the pod's node.
    pub node_name: Str,
    /// Uid of the pod's node.
    #[serde(rename = "nodeUID")]
    pub node_uid: Uid,
    /// The longest lifetime that the pod accepts.
    pub max_expiration_seconds: i64,
    /// A base64-encoded certificate request (PKCS #10). Only its public key is used.
    #[serde(rename = "stubPKCS10Request")]
    pub stub_request: String,
    /// Annotations from the pod's author, which only the signer interprets.
    #[serde(skip_serializing_if = "Map::is_empty")]
    pub unverified_user_annotations: Map<Str>,
}

impl RequestSpec {
    /// Returns the certificate request as DER; empty if it is not base64.
    pub fn stub(&self) -> Vec<u8> {
        STANDARD.decode(&self.stub_request).unwrap_or_default()
    }

    /// Sets the certificate request from DER.
    pub fn set_stub(&mut self, der: &[u8]) {
        self.stub_request = STANDARD.encode(der);
    }
}

/// The status of a PodCertificateRequest.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct RequestStatus {
    /// The verdict, once the signer has answered.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub conditions: Vec<Condition>,
    /// The pod's certificate followed by any intermediates, as PEM.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub certificate_chain: String,
    /// Start of the certificate's validity.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_before: Option<Time>,
    /// When the node should start requesting the next certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub begin_refresh_at: Option<Time>,
    /// End of the certificate's validity.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_after: Option<Time>,
}

impl RequestStatus {
    /// Decodes the JSON of a status, which may be null.
    pub fn of(status: &Value) -> Self {
        Self::deserialize(status).unwrap_or_default()
    }

    /// Returns the [`ISSUED`], [`DENIED`] or [`FAILED`] condition. Once one is set, the status cannot change.
    pub fn verdict(&self) -> Option<&Condition> {
        let mut verdicts = self.conditions.iter().filter(|it| [ISSUED, DENIED, FAILED].contains(&it.kind.as_str()));
        verdicts.find(|condition| condition.is_true())
    }

    /// Returns whether the status has a certificate.
    pub fn is_issued(&self) -> bool {
        self.verdict().is_some_and(|verdict| verdict.kind == ISSUED)
    }
}

#[derive(Deserialize)]
struct Content<T> {
    spec: T,
}

fn spec_of<T: DeserializeOwned>(object: &Object) -> Option<T> {
    let content: Content<T> = serde_json::from_str(Dynamic::of(object)?.content()).ok()?;
    Some(content.spec)
}
