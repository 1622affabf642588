//! `bench`: measures `steer` from outside, with `tests/src/bin/figures`.

use crate::binaries::TASK_PROGRAMS;
use crate::clients::GO;
use crate::run::{cargo, root, run, target_dir};
use anyhow::Result;

/// The parts of the first section of `docs/benchmarks.md`.
const DEFAULT_PARTS: [&str; 6] = ["builtin", "deployment", "workloads", "custom", "memory", "informer"];

/// Runs the named parts or the default ones, and writes their tables in `docs/benchmarks.md`.
///
/// # Errors
/// When Kubernetes is not available, or a build or a measurement fails.
pub(crate) fn bench(options: &[&str]) -> Result<()> {
    let kubernetes = crate::conda::kubernetes()?;
    let (steer, parts) = if let ["--steer", file, parts @ ..] = options {
        (std::path::absolute(file)?, parts)
    } else {
        run(&mut cargo(&["build", "--quiet", "--profile", "dist", "--package", "steersman"])?)?;
        (target_dir()?.join("dist/steer"), options)
    };
    let parts = if parts.is_empty() { &DEFAULT_PARTS } else { parts };
    let mut figures = cargo(&["run", "--quiet", "--release", "--package=steersman-tests", TASK_PROGRAMS])?;
    figures.args(["--bin=figures", "--"]);
    figures.args(parts).env("STEERSMAN_BIN", steer).env("STEERSMAN_KUBERNETES", &kubernetes);
    let installed = std::env::var_os("PATH").unwrap_or_default();
    let path = [kubernetes, GO.dir()?].into_iter().chain(std::env::split_paths(&installed));
    run(figures.env("PATH", std::env::join_paths(path)?).env("STEERSMAN_PAGE", root()?.join("docs/benchmarks.md")))
}
