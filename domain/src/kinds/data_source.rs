//! The object whose data a new claim asks for.

use crate::{PersistentVolumeClaimSpec, Str};
use serde::Deserialize;
use std::fmt;

/// The `dataSource` or the `dataSourceRef` of a claim.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct DataSource {
    /// Absent or empty for the core group.
    pub api_group: Option<Str>,
    /// The kind of the object.
    pub kind: Str,
    /// The name of the object.
    pub name: Str,
    /// Absent or empty for the namespace of the claim.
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
    /// Returns the object whose data the volume must begin with; `None`: it begins empty.
    pub fn source(&self) -> Option<DataSource> {
        self.data_source_ref().or_else(|| self.data_source())
    }
}
