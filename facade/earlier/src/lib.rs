//! The interfaces of the systems that Steersman replaces, as commands of `steer` over the library.

// A closed standard error must not end the process: see `out::eprintln`.
#![warn(clippy::print_stderr)]

pub mod demo;
pub mod kclone;
pub mod kube9;
