//! Custom resources. [`definitions`] has the kinds that a server serves, [`versions`] converts their
//! objects between the stored version and that of a request. The handlers are those of all objects.

pub mod definitions;
mod owners;
pub mod versions;
