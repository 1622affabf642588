//! Reads the logs of programs, which have no fixed form.
//!
//! `lines` picks the line that says why a program has ended. For a program that keeps running, `meaning` sorts each
//! line into failures and work, `digest` counts them, and `failure` decides whether a failure goes on and is new.

mod digest;
mod failure;
pub(crate) mod lines;
mod meaning;

pub(crate) use digest::Digest;
pub(crate) use failure::{Failure, FailureState};
pub(crate) use meaning::Weight;
