//! Typed views of the kinds that are stored as dynamic objects.
//!
//! A kind has one view, so `steer why` reads a field just as the controller, the authorizer or the admission does. A
//! view has the fields that Steersman reads, under their names in the API. It is never stored.
//!
//! The caller chooses how strict the decoding is. [`decode()`] and the functions beside it never fail, and a field of a
//! wrong type affects only itself. The authorizer calls [`rbac::Role::parse`] instead, which refuses the whole object.

#![allow(missing_debug_implementations, reason = "only the crates of this workspace use these types")]

mod condition;
mod decode;
pub mod extensions;
pub mod gateway_api;
pub mod ingress;
mod managed_fields;
pub mod rbac;
mod template;

pub use condition::Condition;
pub use decode::{Verbatim, WithJson, content_of, decode, decode_text, if_valid, spec_of, status_of};
pub use managed_fields::ManagedFieldsEntry;
pub use template::VerbatimTemplate;
