//! BackendTLSPolicies.

use super::reference::Reference;
use crate::Str;
use crate::views::decode::if_valid;
use serde::Deserialize;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct BackendTlsPolicySpec {
    target_refs: Vec<Reference>,
    pub validation: BackendValidation,
}

impl BackendTlsPolicySpec {
    /// Returns the targets that are Services. The controller ignores all other targets.
    pub fn services(&self) -> impl Iterator<Item = &Reference> {
        self.target_refs.iter().filter(|target| target.has_kind("Service") && target.is_in_core_group())
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct BackendValidation {
    pub hostname: Str,
    pub ca_certificate_refs: Vec<Reference>,
    #[serde(rename = "wellKnownCACertificates")]
    pub well_known_ca_certificates: Str,
    pub subject_alt_names: Vec<SubjectAltName>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct SubjectAltName {
    #[serde(deserialize_with = "if_valid")]
    hostname: Option<Str>,
    #[serde(deserialize_with = "if_valid")]
    uri: Option<Str>,
}

impl SubjectAltName {
    /// Returns the host name or the URI.
    pub fn name(&self) -> Option<Str> {
        self.hostname.as_ref().or(self.uri.as_ref()).cloned()
    }
}
