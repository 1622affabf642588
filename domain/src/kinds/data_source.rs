//! The object that a new claim is populated from.

use crate::{PersistentVolumeClaimSpec, Str};
use serde::{Deserialize, Serialize};
use std::fmt;

/// A claim's `dataSource` or `dataSourceRef`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct DataSource {
    /// Absent or empty for the core group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub api_group: Option<Str>,
    /// The kind of the object.
    pub kind: Str,
    /// The name of the object.
    pub name: Str,
    /// The source's namespace. Unset or empty means the claim's own namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<Str>,
}

impl DataSource {
    /// Returns the API group, which is empty for the core group.
    pub fn group(&self) -> &str {
        self.api_group.as_deref().unwrap_or_default()
    }

    /// Returns whether the source is another claim.
    pub fn is_claim(&self) -> bool {
        self.group().is_empty() && self.kind == "PersistentVolumeClaim"
    }

    /// Returns whether the source is a custom resource, whose own controller creates the volume. Claims and snapshots are
    /// left to the provisioner.
    pub fn has_populator(&self) -> bool {
        let is_snapshot = self.group() == "snapshot.storage.k8s.io" && self.kind == "VolumeSnapshot";
        !self.group().is_empty() && !is_snapshot
    }
}

impl fmt::Display for DataSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind, self.name)
    }
}

impl PersistentVolumeClaimSpec {
    /// Returns the object that the volume must be populated from, or `None` if it starts out empty.
    pub fn source(&self) -> Option<DataSource> {
        self.data_source_ref.get().or(self.data_source.get()).cloned()
    }
}
