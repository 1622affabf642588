//! Typed views of the kinds that are stored as dynamic objects.
//!
//! Each kind has a single view, so `steer why` reads a field exactly as the controller, the authorizer and admission
//! do. A view contains the fields that Steersman reads, under their API names, and is never stored.
//!
//! The caller chooses how strictly to decode. [`decode()`] and its sibling functions never fail, and a field with the
//! wrong type only affects itself. The authorizer calls [`rbac::Role::parse`] instead, which rejects the whole object.

#![allow(missing_debug_implementations, reason = "only the crates of this workspace use these types")]
#![allow(missing_docs, reason = "the fields have the names that the Kubernetes API documents")]

mod condition;
mod decode;
pub mod extensions;
pub mod gateway_api;
pub mod ingress;
mod managed_fields;
pub mod rbac;
mod template;

pub use condition::Condition;
pub use decode::{Verbatim, WithJson, content_of, decode, decode_text, if_object, if_valid, spec_of, status_of};
pub use managed_fields::ManagedFieldsEntry;
pub use template::VerbatimTemplate;
