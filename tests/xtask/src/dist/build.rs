//! Compiles `steer`, with zig as linker: it links against the symbols of any version of glibc.

use super::Plan;
use crate::binaries::build_steer;
use crate::python;
use crate::run::{cargo, run, target_dir};
use anyhow::{Result, bail};
use std::path::PathBuf;
use std::process::Command;

/// The oldest glibc on which packages run, that of RHEL 8.
pub(super) const GLIBC: (u32, u32) = (2, 28);
const STEER: [&str; 4] = ["--package", "steersman", "--bin", "steer"];
const ZIG: [&str; 2] = ["cargo-zigbuild==0.24.1", "ziglang==0.17.1"];

/// Builds `steer` and returns it, without debug information.
///
/// # Errors
/// When zig or the target's standard library is not available, or the build fails.
pub(super) fn binary(plan: &Plan) -> Result<PathBuf> {
    let is_unoptimized = ["dev", "test"].contains(&plan.profile.as_str());
    let dir = if is_unoptimized { "debug" } else { &plan.profile };
    let target = plan.arch.target();
    println!("-- building steer for {target} with the profile {}", plan.profile);
    let built = if plan.local && plan.profile == "test" {
        // The binary that the tests use, which may exist already.
        build_steer(&[])?
    } else if plan.local {
        run(cargo(&["build", "--quiet", "--profile", &plan.profile])?.args(STEER))?;
        target_dir()?.join(dir).join("steer")
    } else {
        let tools = python::packages("zig", &ZIG)?;
        let cargo = crate::targets::cargo_for(&target)?;
        let mut build = Command::new(tools.join("bin/cargo-zigbuild"));
        for (name, value) in cargo.get_envs() {
            match value {
                Some(value) => build.env(name, value),
                None => build.env_remove(name),
            };
        }
        build.current_dir(crate::run::root()?).env("CARGO", cargo.get_program());
        build.env("CARGO_ZIGBUILD_ZIG_PATH", tools.join("ziglang/zig"));
        build.env("CARGO_PROFILE_DEV_STRIP", "symbols");
        let versioned = format!("{target}.{}.{}", GLIBC.0, GLIBC.1);
        run(build.args(["zigbuild", "--quiet", "--target", &versioned, "--profile", &plan.profile]).args(STEER))?;
        target_dir()?.join(&target).join(dir).join("steer")
    };
    if !built.is_file() {
        bail!("cargo built no {}", built.display());
    }
    if !plan.local || !is_unoptimized {
        return Ok(built);
    }
    // These profiles keep symbols, and another one would compile everything again.
    let stripped = built.with_file_name("steer-stripped");
    run(Command::new("strip").arg("-o").arg(&stripped).arg(&built))?;
    Ok(stripped)
}
