//! Kubernetes documents: YAML, defaults, patches and differences.

// Everything else of the crate stays reachable for programs written for earlier versions.
#[doc(hidden)]
pub use steersman_kubernetes::*;
pub use steersman_kubernetes::{
    Difference, Gvk, PatchError, YamlError, apply_defaults, differences, json_patch, merge_patch, strategic_merge,
    to_yaml, yaml_documents,
};
