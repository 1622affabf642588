//! Admission webhooks and policies.
//!
//! A write starts a review if the rules of any webhook or policy name it. Then:
//!
//! 1. Mutating policies and webhooks change the object, one after the other.
//! 2. A dry run completes and validates it, so that the next step sees what will be stored.
//! 3. Validating policies and webhooks accept or deny it.
//! 4. It is written, on the condition that the old object is still the reviewed one.
//!
//! All writes take these steps in `write/admit.rs`.
//! No lock is held meanwhile, so a webhook may call the API. What needs no I/O is in
//! `steersman_kubernetes::admission`.

mod policies;
pub(crate) mod review;
mod stages;
pub mod versions;
mod webhooks;
