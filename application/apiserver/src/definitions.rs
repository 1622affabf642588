//! CustomResourceDefinitions as the server uses them.

use std::sync::OnceLock;
use steersman_application::controllers::fnv64;
use steersman_domain::dynamic::{Dynamic, DynamicKind, definition};
use steersman_domain::{Object, Revision, Stored};
use steersman_kubernetes::custom::{Definition, Names, Version};

/// One revision of a definition.
#[derive(Debug)]
pub struct CustomKind {
    pub spec: Definition,
    /// The names that no other definition had first.
    pub accepted: Names,
    /// `None` until the definition is established.
    pub kind: Option<DynamicKind>,
    pub object: Object,
    pub revision: Revision,
    hash: OnceLock<u64>,
}

impl CustomKind {
    pub fn parse(stored: &Stored) -> Option<CustomKind> {
        let dynamic = Dynamic::of(&stored.object)?;
        Some(CustomKind {
            spec: Definition::parse(dynamic.content().as_bytes()).ok()?,
            accepted: serde_json::from_value(dynamic.status_value()["acceptedNames"].clone()).unwrap_or_default(),
            kind: definition::defined_kind(&stored.object),
            object: stored.object.clone(),
            revision: stored.revision,
            hash: OnceLock::new(),
        })
    }

    /// Returns a hash of the spec.
    pub fn hash(&self) -> u64 {
        *self.hash.get_or_init(|| fnv64(&[Dynamic::of(&self.object).map_or("", Dynamic::content)]))
    }

    /// Returns the versions that have paths in the API, with their indexes.
    pub fn served(&self) -> impl Iterator<Item = (usize, &Version)> {
        self.spec.versions.iter().enumerate().filter(|(_, version)| version.served && self.kind.is_some())
    }
}
