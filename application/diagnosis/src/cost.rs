//! The cost of work that is not a look at one object. The budget of a namespace counts all work in such steps.

/// The steps that it takes to count the typing mistakes between two names.
pub(crate) const COMPARISON: usize = 100;
/// The part of a setting whose search costs as much as a look at an object.
pub(crate) const BYTES_PER_STEP: usize = 4;
/// The part of a log whose search costs as much as a look at an object.
pub(crate) const LOG_BYTES_PER_STEP: usize = 64;
