//! Custom resources: the rules that a CustomResourceDefinition sets for its objects.
//!
//! A [`Definition`] has versions, and each [`Version`] has a structural schema. A written object
//! is first coerced to the schema (unknown fields are pruned, defaults are set), then validated:
//!
//! ```
//! use serde_json::json;
//! use steersman_kubernetes::custom::Definition;
//!
//! let size = json!({"type": "integer", "default": 1, "maximum": 3});
//! let schema = json!({"type": "object", "properties": {"size": size}});
//! let spec = json!({"group": "example.com", "names": {"kind": "Widget", "plural": "widgets"},
//!     "versions": [{"name": "v1", "served": true, "schema": {"openAPIV3Schema": schema}}]});
//! let definition = Definition::parse(json!({"spec": spec}).to_string().as_bytes())?;
//! let version = &definition.versions[0];
//!
//! let mut widget = json!({"colour": "red"});
//! version.coerce(&mut widget);
//! assert_eq!(widget, json!({"size": 1}));
//! let errors = version.validate(&json!({"size": 4}), None);
//! assert_eq!(errors[0].to_string(), "size: Invalid value: 4: size in body should be less than or equal to 3");
//! # Ok::<(), serde_json::Error>(())
//! ```
//!
//! A schema is compiled when its first object is read or written, so that unused definitions cost
//! only their text. [`validate_definition`] has the rules for the definitions themselves.

mod checks;
mod coerce;
mod definition;
mod definition_rules;
mod formats;
mod json_path;
mod schema_rules;
mod structural;
#[cfg(test)]
mod tests;

pub use checks::is_type_error;
pub use definition::{Column, Conversion, Definition, Names, Scale, Version, version_priority};
pub use definition_rules::validate_definition;
pub(crate) use json_path::JsonPath;
pub(crate) use structural::{ListType, Structural, Type};
