//! `life`, `failover`, `releases`, `deploy` and `mutations`: play and measure the releases and the faults of applications.
//! This module provides the programs, and the scripts in `tests/conformance` do the rest.

use crate::binaries::build_steer;
use crate::clients::node_libraries;
use crate::packages::with_libraries;
use crate::python;
use crate::run::{root, run, target_dir};
use crate::test_tools::{Environment, TestTool};
use anyhow::Result;
use std::process::{Command, Stdio};

/// The WSGI server that the rows of `releases.py` deploy.
const GUNICORN: &str = "gunicorn==23.0.0";

/// The packages from PyPI and Debian that the healthy applications of `mutations.py` run on.
const PYTHON_FRAMEWORKS: [&str; 6] =
    ["Django==5.2.20", "Flask==3.1.3", GUNICORN, "pg8000==1.31.8", "starlette==1.11.2", "uvicorn==0.59.0"];
const SERVERS: [&str; 4] = ["apache2-bin", "caddy", "libapache2-mod-php8.2", "libtomcat10-java"];

/// Plays the steps that the options of `life.py` select.
///
/// # Errors
/// When a package is not available, or the build or a check fails.
pub(crate) fn life(options: &[&str]) -> Result<()> {
    run(script("life", options)?.envs(TestTool::Kubectl.fetch()?).envs(TestTool::Restic.fetch()?))
}

/// Injects the faults that the options of `failover.py` select.
///
/// # Errors
/// When a package is not available, or the build or a check fails.
pub(crate) fn failover(options: &[&str]) -> Result<()> {
    run(&mut script("failover", options)?)
}

/// Deploys the good and bad releases that the options of `releases.py` select.
///
/// # Errors
/// When a package is not available, the build fails, or a release gets the wrong verdict.
pub(crate) fn releases(options: &[&str]) -> Result<()> {
    run(script("releases", options)?.env("PYTHONPATH", python::packages("gunicorn", &[GUNICORN])?))
}

/// Runs the benchmark with the options of `deploy_speed.py`.
///
/// # Errors
/// When a package is not available, or a build or a release fails.
pub(crate) fn deploy_speed(options: &[&str]) -> Result<()> {
    run(script("deploy_speed", options)?.arg("--buildah").arg(with_libraries("buildah")?))
}

/// Runs the benchmark with the options of `deploy_scaling.py`.
///
/// # Errors
/// When the build or a release fails.
pub(crate) fn deploy_scaling(options: &[&str]) -> Result<()> {
    run(&mut script("deploy_scaling", options)?)
}

/// Measures `steer why` on the sets that the options of `mutations.py` select.
///
/// # Errors
/// When a package is not available, the build fails, an application does not work without a fault, or a healthy
/// application gets a finding or an alert.
pub(crate) fn mutations(options: &[&str]) -> Result<()> {
    let mut script = script("mutations", options)?;
    if options.contains(&"--healthy") || !(options.contains(&"--half") || options.contains(&"--releases")) {
        script.envs(TestTool::Kubectl.fetch()?).envs(frameworks()?);
    }
    run(script.env("PYTHONPATH", python::modules()?))
}

/// Downloads the servers and frameworks of the healthy applications, and returns their variables.
fn frameworks() -> Result<Environment> {
    let mut variables = TestTool::Images.fetch()?;
    for (_, roots) in &mut variables {
        for server in SERVERS {
            roots.push(":");
            roots.push(with_libraries(server)?);
        }
    }
    let node = node_libraries("node-frameworks", "tests/conformance/mutated/frameworks")?;
    variables.push(("STEERSMAN_NODE_FRAMEWORKS", node.into()));
    variables.push(("STEERSMAN_PYTHON_FRAMEWORKS", python::packages("python-frameworks", &PYTHON_FRAMEWORKS)?.into()));
    Ok(variables)
}

fn script(name: &str, options: &[&str]) -> Result<Command> {
    let mut script = Command::new("python3");
    script.arg("-B").arg(root()?.join(format!("tests/conformance/{name}.py"))).args(options);
    script.envs(TestTool::Images.fetch()?);
    if !options.contains(&"--steer") {
        script.arg("--steer").arg(build_steer(&[])?);
    }
    script.arg("--output").arg(target_dir()?.join(name)).stdin(Stdio::null());
    Ok(script)
}
