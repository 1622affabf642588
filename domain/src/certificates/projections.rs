//! The `clusterTrustBundle` and `podCertificate` projected volume sources.

use crate::{LabelSelector, Map, Pod, Str, Volume, VolumeProjection};
use serde::Deserialize;
use serde::de::DeserializeOwned;

/// The name of the projected volume source for trust bundles.
pub const BUNDLE_SOURCE: &str = "clusterTrustBundle";
/// The name of the projected volume source for a key and its certificate.
pub const CERTIFICATE_SOURCE: &str = "podCertificate";

/// A file with the certificates from one ClusterTrustBundle, or from several that share a signer.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct BundleProjection {
    /// The name of one bundle.
    pub name: Option<Str>,
    /// The signer of the bundles.
    pub signer_name: Option<Str>,
    /// Selects among the signer's bundles. `None` selects nothing, and an empty selector selects everything.
    pub label_selector: Option<LabelSelector>,
    /// Whether the file may be empty if there is no bundle.
    pub optional: bool,
    /// Path of the file in the volume.
    pub path: Str,
}

impl BundleProjection {
    /// Decodes a source, or returns `None` if it is of another type.
    pub fn of(source: &VolumeProjection) -> Option<Self> {
        decode(source, BUNDLE_SOURCE)
    }

    /// Returns all of a pod's `clusterTrustBundle` sources.
    pub fn of_pod(pod: &Pod) -> impl Iterator<Item = Self> {
        pod.spec.volumes.iter().flat_map(|volume| sources(volume)).filter_map(Self::of)
    }
}

/// Files that contain a node-generated key and the certificate that a signer issues for it.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct CertificateProjection {
    /// The signer.
    pub signer_name: Str,
    /// The type of the key, such as `ECDSAP256`.
    pub key_type: Str,
    /// The longest lifetime that the pod accepts.
    pub max_expiration_seconds: Option<i64>,
    /// The path of a file with the key followed by the chain, or empty for none.
    pub credential_bundle_path: Str,
    /// The path of a file with the key, or empty for none.
    pub key_path: Str,
    /// The path of a file with the chain, or empty for none.
    pub certificate_chain_path: Str,
    /// Annotations that the node passes to the signer.
    pub user_annotations: Map<Str>,
}

impl CertificateProjection {
    /// Decodes a source, or returns `None` if it is of another type.
    pub fn of(source: &VolumeProjection) -> Option<Self> {
        decode(source, CERTIFICATE_SOURCE)
    }

    /// Returns all of a volume's `podCertificate` sources.
    pub fn of_volume(volume: &Volume) -> impl Iterator<Item = Self> {
        sources(volume).filter_map(Self::of)
    }

    /// Returns all of a pod's `podCertificate` sources.
    pub fn of_pod(pod: &Pod) -> impl Iterator<Item = Self> {
        pod.spec.volumes.iter().flat_map(|volume| Self::of_volume(volume))
    }
}

fn sources(volume: &Volume) -> impl Iterator<Item = &VolumeProjection> {
    volume.projected.iter().flat_map(|projected| &projected.sources)
}

fn decode<T: DeserializeOwned>(source: &VolumeProjection, field: &str) -> Option<T> {
    serde_json::from_str(source.extra.get(field)?).ok()
}
