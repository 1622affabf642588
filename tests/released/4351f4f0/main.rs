//! Holds today's crates and the binary to what commit 4351f4f0 published beyond the earlier releases: see `docs/compatibility.md`.
//!
//! The files in this folder never change. A test that fails here means that a change breaks programs, scripts or data of
//! users: keep the old name as an alias, and do not edit the test.
//!
//! Two files belong to other programs. The suite `containers` includes `containers.rs`. `cargo xtask outside` compiles
//! `small_library.rs` with `steersman-core` alone, which a build of the workspace cannot do.

// A deprecated name has to work; that is what these tests are about.
#![allow(deprecated)]

// A link to the tests of 790b5b7. Through it, they read the files in `answers` of this folder.
mod answers;
#[allow(unused_imports, dead_code, elided_lifetimes_in_paths, clippy::too_many_lines)]
#[rustfmt::skip]
mod api;
mod data;
// Programs of guides: they are as they were published.
#[allow(unused, clippy::all, clippy::print_stdout, clippy::large_futures)]
mod programs;
mod scripts;
mod settings;
mod store;
#[path = "../790b5b7/subset.rs"]
mod subset;
