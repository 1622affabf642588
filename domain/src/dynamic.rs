//! Dynamic objects: custom resources, and the [`builtin`] kinds that have no Rust type. A dynamic object has typed
//! metadata, and the rest of it is JSON.
//!
//! Stores treat all dynamic kinds alike, so adding a kind does not change any store or data format (ADR 0032).
//!
//! ```
//! use serde_json::json;
//! use steersman_domain::Object;
//! use steersman_domain::dynamic::builtin::ROLE;
//!
//! let json = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role",
//!     "metadata": {"name": "reader", "namespace": "shop"}, "rules": []});
//! let object = ROLE.object(json.clone())?;
//! assert!(matches!(&object, Object::Dynamic(role) if role.value() == json));
//!
//! let key = object.key();
//! assert_eq!((key.kind_names().kind, &*key.namespace, &*key.name), ("Role", "shop", "reader"));
//! # Ok::<(), steersman_domain::object::DecodeError>(())
//! ```

pub mod builtin;
pub mod definition;
mod kind;
pub mod replication;

pub use crate::object::Dynamic;
pub use kind::DynamicKind;
