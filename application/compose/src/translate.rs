//! A project as Kubernetes objects. ADR 0053 has the decisions, and ADR 0054 the objects that give Docker's behaviour.
//!
//! The bodies follow; these are the signatures:
//!
//! - `pub fn translate(project: &Project, options: &Options, files: &dyn Files) -> Result<Translation, Refusal>`
//! - `pub fn image_name(project: &Project, service: &str) -> String`: the image that the pods of a service name. A build
//!   has to load its result under this name. Its pull policy is `IfNotPresent`.
//! - `pub fn object_name(service: &str) -> String`: the name of the workload, the Service and the only container.
//! - `pub fn pod_selector(project: &Project, service: &str) -> String`: the label selector of the pods of a service.

use crate::model::Place;
use serde_json::Value;
use std::collections::BTreeMap;

/// The facts for a translation that are not in the files.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// An existing namespace for the objects. Without it, the project gets a namespace of its own.
    pub namespace: Option<String>,
    /// The `kubernetes.io/hostname` of the node on the machine that has the files.
    pub node: Option<String>,
    /// The ID of the built image, by the name of its service. A new ID replaces the pods of that service.
    pub image_ids: BTreeMap<String, String>,
}

/// The objects of a project.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Translation {
    pub namespace: String,
    /// In the order in which they are to be applied.
    pub objects: Vec<Object>,
}

/// A manifest, and the key from which it comes.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Object {
    pub place: Place,
    pub manifest: Value,
}
