//! `pictures`: makes the screenshots of the documents. This module provides the programs, and
//! `tests/conformance/pictures.py` does the rest.

use crate::binaries::build_steer;
use crate::packages::with_libraries;
use crate::run::{root, run, target_dir};
use anyhow::Result;
use std::process::{Command, Stdio};

/// Writes to `docs/pictures`.
///
/// # Errors
/// When Chromium is not available, or a build or the cluster fails.
pub(crate) fn pictures() -> Result<()> {
    let chromium = with_libraries("chromium")?;
    let steer = build_steer(&[])?;
    let mut script = Command::new("python3");
    script.arg(root()?.join("tests/conformance/pictures.py")).arg(steer).arg(chromium);
    run(script.arg(target_dir()?.join("pictures")).stdin(Stdio::null()))
}
