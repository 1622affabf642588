//! The interfaces of the systems that Steersman replaces.

pub(crate) mod demo;
pub(crate) mod kclone;
pub(crate) mod kube9;
