//! BackendTLSPolicies.

use super::decode::if_valid;
use super::reference::Reference;
use serde::Deserialize;
use steersman_domain::Str;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct BackendTlsPolicySpec {
    target_refs: Vec<Reference>,
    pub(crate) validation: BackendValidation,
}

impl BackendTlsPolicySpec {
    /// Returns the targets that are Services. The controller ignores all other targets.
    pub(crate) fn services(&self) -> impl Iterator<Item = &Reference> {
        self.target_refs.iter().filter(|target| target.has_kind("Service") && target.is_in_core_group())
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct BackendValidation {
    pub(crate) hostname: Str,
    pub(crate) ca_certificate_refs: Vec<Reference>,
    #[serde(rename = "wellKnownCACertificates")]
    pub(crate) well_known_ca_certificates: Str,
    pub(crate) subject_alt_names: Vec<SubjectAltName>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct SubjectAltName {
    #[serde(deserialize_with = "if_valid")]
    hostname: Option<Str>,
    #[serde(deserialize_with = "if_valid")]
    uri: Option<Str>,
}

impl SubjectAltName {
    /// Returns the host name or the URI.
    pub(crate) fn name(&self) -> Option<Str> {
        self.hostname.as_ref().or(self.uri.as_ref()).cloned()
    }
}
