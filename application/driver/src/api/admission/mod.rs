//! Admission of objects: defaults and checks that need other objects.

mod defaults;
mod grants;
mod images;
pub(crate) mod network;
pub(crate) mod pod;
mod pod_security;
mod pull_secrets;
pub(crate) mod runtime;
pub(crate) mod storage;
pub(crate) mod switches;
pub(crate) mod token_volume;
mod topology;
