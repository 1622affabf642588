//! Custom resources. [`crate::definitions`] holds the kinds that a server serves, and [`versions`] converts their
//! objects between the stored version and that of a request. The handlers are those of all objects.

mod owners;
pub mod versions;
