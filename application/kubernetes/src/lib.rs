//! Kubernetes' wire format as pure functions over JSON: field validation, defaults, patches,
//! tables, protobuf bodies, OpenAPI, and YAML. The crate has no IO and no clock, and knows the
//! domain types only as far as quantities. The domain types validate values (names, ranges,
//! combinations).
//!
//! A server processes a written object in these steps:
//!
//! ```
//! use steersman_kubernetes::{Gvk, apply_defaults, carried_fields, check_fields, duplicate_fields};
//!
//! let body = br#"{"apiVersion": "apps/v1", "kind": "Deployment", "spec": {"replicas": 2, "paused": true, "bogus": 1}}"#;
//! assert!(duplicate_fields(body).is_ok_and(|d| d.is_empty()));
//! let mut object: serde_json::Value = serde_json::from_slice(body)?;
//! let kind = Gvk::new("apps", "v1", "Deployment");
//!
//! let problems = check_fields(kind, &object);
//! assert_eq!(problems[0].message, r#"unknown field "spec.bogus""#);
//! assert!(carried_fields(kind, &object).is_empty());
//!
//! apply_defaults(kind, &mut object);
//! assert_eq!(object["spec"]["strategy"]["type"], "RollingUpdate");
//! # Ok::<(), serde_json::Error>(())
//! ```

#![warn(missing_docs)]

mod absent_fields;
pub mod admission;
pub mod apply;
pub mod authentication;
mod canonical;
pub mod check;
mod complete;
pub mod custom;
mod defaults;
mod difference;
mod duplicate_keys;
mod duration;
pub mod exposition;
pub mod k4s;
pub mod openapi;
pub mod patch;
pub mod protobuf;
pub mod schema;
pub mod table;
mod yaml;

pub use absent_fields::remove_absent_fields;
pub use check::{
    FieldProblem, ProblemKind, Written, carried_fields, check_fields, duplicate_fields, empty_field_errors,
    missing_fields, strict_errors, strict_errors_in, token_without_account, unsupported_values,
};
pub use complete::{complete, trim};
pub use defaults::{apply_defaults, apply_defaults_over};
pub use difference::{Difference, differences};
pub use duplicate_keys::{DoubledKey, yaml_documents_and_doubled_keys};
pub use duration::human_duration;
pub use patch::{PatchError, PatchType, json_patch, merge_patch, pair_elements, strategic_merge, strategic_merge_of};
pub use schema::Gvk;
pub use yaml::{YamlError, flatten_lists, to_yaml, yaml_documents};
