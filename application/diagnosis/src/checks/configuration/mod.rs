//! A container's variables, files and passwords, and the errors that they explain.

mod callees;
pub(super) mod explanations;
mod files;
mod inspected_files;
mod origins;
mod passwords;
pub(super) mod sources;
mod variables;
