//! `compose-builds`, `compose-sequences` and `compose-speed`: run `steer compose` beside Docker Compose. This module
//! provides the programs, and the scripts of those names in `tests/conformance` do the rest.

use crate::binaries::build_steer;
use crate::compose_config::docker_compose;
use crate::packages::with_libraries;
use crate::run::{root, run, target_dir};
use crate::test_tools::TestTool;
use crate::{conda, go};
use anyhow::Result;
use std::process::{Command, Stdio};

/// Runs one of the tasks with the options of its script.
///
/// # Errors
/// When a package is not available, or the build or the script fails.
pub(crate) fn beside_docker(task: &str, options: &[&str]) -> Result<()> {
    let mut roots = Vec::new();
    for package in ["docker.io", "containerd", "runc", "iptables"] {
        roots.push(with_libraries(package)?);
    }
    let mut script = Command::new("python3");
    script.arg("-B").arg(root()?.join(format!("tests/conformance/{}.py", task.replace('-', "_")))).args(options);
    script.env("STEERSMAN_DOCKER", std::env::join_paths(roots)?).env("STEERSMAN_DOCKER_COMPOSE", docker_compose()?);
    script.envs(TestTool::Images.fetch()?);
    if task == "compose-builds" {
        script.env("STEERSMAN_BUILDKIT", go::tools("tests/system/buildkit", go::Build::Optimised)?);
        script.env("STEERSMAN_BUILDX", conda::programs("docker-buildx", &["docker-buildx=0.34.1"])?);
    }
    if !options.contains(&"--steer") {
        script.arg("--steer").arg(build_steer(&[])?);
    }
    run(script.arg("--output").arg(target_dir()?.join(task)).stdin(Stdio::null()))
}
