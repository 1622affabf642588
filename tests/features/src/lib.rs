//! Gives `cargo run` the features that crates have in the first tier of tests.
//!
//! Cargo compiles a crate again, with all that depend on it, when one of its features changes. This package is a default
//! member of the workspace, so `cargo run` selects its features too, and `cargo xtask test` reuses that build. Packages,
//! `cargo install` and host programs select `steersman` alone, and do not get these features.
