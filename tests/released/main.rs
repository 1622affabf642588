//! Opens the data that each release stored. See `docs/compatibility.md`.
//!
//! The files in `data` never change. If a test here fails, users would lose access to their data: fix the reader, or add a
//! migration.

mod jobs;
mod sample;
mod subset;
mod v0_1_0;
mod v0_1_1;
mod v0_1_2;
mod v0_1_3;
mod v0_1_4;
mod v0_1_5;
