//! Opens the data that each release stored, and compiles the programs in the current release's manual. See
//! `docs/compatibility.md`.
//!
//! The files in `data` never change. If a test here fails, users would lose access to their data: fix the reader, or add a
//! migration.

mod jobs;
#[rustfmt::skip]
#[allow(warnings, clippy::all, reason = "the programs are verbatim copies, and nothing calls them")]
mod programs;
mod sample;
mod subset;
mod template_hashes;
mod v0_1_0;
mod v0_1_1;
mod v0_1_2;
mod v0_1_3;
mod v0_1_4;
mod v0_1_5;
