//! Claims that ask for the data of another object. Such a claim never gets an empty volume, since a database that
//! starts on one looks restored and is not.

use steersman_domain::{DataSource, LOCAL_PROVISIONER, PersistentVolumeClaim, StorageClass};

/// The reason why the local provisioner cannot give a claim the data of its source.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SourceError {
    /// The source is of a kind that only other provisioners serve.
    #[error("a directory on a node cannot be filled from {0}")]
    Unsupported(DataSource),
}

impl SourceError {
    /// Returns what a user can do.
    pub fn remedy(&self) -> &'static str {
        match self {
            SourceError::Unsupported(_) => "Create the claim again, with the class of the driver that has this source.",
        }
    }
}

/// Returns the source of a claim if the local provisioner is the one that has to serve it. No pod has a say in the
/// node of such a claim, so it does not wait for one.
pub fn local_source(claim: &PersistentVolumeClaim, class: &StorageClass) -> Option<DataSource> {
    let source = claim.spec.source()?;
    (class.provisioner == LOCAL_PROVISIONER && !source.has_populator()).then_some(source)
}

/// Names the program that creates the volume of a claim.
pub fn creator(claim: &PersistentVolumeClaim, class: &StorageClass) -> String {
    match claim.spec.source() {
        Some(source) if source.has_populator() => format!("the populator of {source}"),
        _ => class.provisioner.to_string(),
    }
}
