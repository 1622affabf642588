//! Dynamic objects: custom resources, and the [`builtin`] kinds that have no Rust type. Each has
//! typed metadata and is otherwise JSON.
//!
//! Stores see all of them as a single internal kind, [`Kind::DYNAMIC`]. Adding a kind therefore doesn't change any
//! store or format, and servers on an earlier release can still replicate it (ADR 0032). The key holds the real kind
//! where the namespace would normally be:
//!
//! ```
//! use serde_json::json;
//! use steersman_domain::dynamic::{Dynamic, builtin::ROLE};
//!
//! let json = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role",
//!     "metadata": {"name": "reader", "namespace": "shop"}, "rules": []});
//! let object = ROLE.object(json.clone())?;
//! assert_eq!(Dynamic::of(&object).map(Dynamic::value), Some(json));
//!
//! let key = object.key();
//! assert_eq!((&*key.namespace, &*key.name), ("roles.rbac.authorization.k8s.io/Role", "shop/reader"));
//! assert_eq!((key.object_namespace(), key.object_name()), ("shop", "reader"));
//! # Ok::<(), steersman_domain::object::DecodeError>(())
//! ```
//!
//! [`Kind::DYNAMIC`]: crate::Kind::DYNAMIC

pub mod builtin;
pub mod definition;
mod kind;
pub mod replication;
mod view;

pub use kind::DynamicKind;
pub use view::Dynamic;
