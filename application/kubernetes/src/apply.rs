//! Server-side apply, and the managed fields that it rests on.
//!
//! Every object records which manager owns which of its fields. An *update* takes the fields that
//! it changes. An *apply* sends all fields that its manager wants to own:
//!
//! 1. They are merged into the live object.
//! 2. Fields that the manager applied before and now omits are removed, unless another one owns them.
//! 3. A change of a field that another manager owns is a conflict, unless the apply is forced.
//!
//! ```
//! use serde_json::json;
//! use steersman_kubernetes::Gvk;
//! use steersman_kubernetes::apply::{ManagedFields, Writer};
//!
//! let gvk = Gvk::new("", "v1", "ConfigMap");
//! let writer = |manager| Writer { gvk, custom: None, manager, subresource: "", now: Default::default() };
//! let mut fields = ManagedFields::default();
//! let live = fields.apply(&writer("a"), None, &json!({"data": {"x": "1"}}), false)?;
//! let error = fields.apply(&writer("b"), Some(&live), &json!({"data": {"x": "2"}}), false).unwrap_err();
//! assert_eq!(error.to_string(), r#"Apply failed with 1 conflict: conflict with "a": .data.x"#);
//! # Ok::<(), steersman_kubernetes::apply::ApplyError>(())
//! ```
//!
//! Only `layout` reads schemas: the field table, or that of a custom resource.

mod changes;
mod error;
mod field_set;
mod last_applied;
mod layout;
mod managed_fields;
mod merge;
#[cfg(test)]
mod tests;
mod versions;
mod writer;

pub use error::{ApplyError, Conflict};
pub use managed_fields::ManagedFields;
pub use versions::RENAMED_EVENT_FIELDS;
pub use writer::Writer;

/// Media type of an apply request. The body is YAML or JSON.
pub const MEDIA_TYPE: &str = "application/apply-patch+yaml";
