//! Compatibility interfaces of earlier systems, tested with the real binary.

mod k4s;
mod kclone;
mod kube9;
