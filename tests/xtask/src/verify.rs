//! `verify` and `fix`: all checks of the tree except tests.

use crate::binaries::TASK_PROGRAMS;
use crate::run::{Steps, cargo, run};
use crate::{clients, features, guides, prerequisites, python, reference, released_programs, schema, tools};
use anyhow::{Result, bail, ensure};

/// Checks formatting, lints, the site, the licences, bans and sources of all dependencies, that each is used, and that
/// the field tables and the reference are current. `--all` adds the checks that compile the library again.
///
/// Security advisories are not checked. Their database is downloaded for every run, while `verify`
/// gives the same result for the same tree, with or without a network.
///
/// # Errors
/// Names the failed steps; all steps run.
pub(crate) fn verify(options: &[&str]) -> Result<()> {
    if let Some(unknown) = options.iter().find(|option| !["--all", "--no-lints", "--install-packages"].contains(option))
    {
        bail!("verify has no option {unknown}: use --all, --no-lints or --install-packages");
    }
    let is_thorough = options.contains(&"--all");
    let lints = !options.contains(&"--no-lints");
    ensure!(lints || !is_thorough, "--all includes the lints: remove --no-lints");
    prerequisites::require(&prerequisites::VERIFY, options.contains(&"--install-packages"))?;

    let mut steps = Steps::default();
    steps.step("lock file", || {
        run(cargo(&["metadata", "--locked", "--format-version", "1"])?.stdout(std::process::Stdio::null()))
    });
    steps.step("format", || run(&mut cargo(&["fmt", "--all", "--check"])?));
    if lints {
        steps.step("lints", lint_workspace);
        steps.step("lints of the core alone", || lint_alone("--package=steersman-core"));
    }
    if is_thorough {
        steps.step("combinations of features", features::check);
        steps.step("programs of the guides", guides::check);
        steps.step("copy of the released programs", || released_programs::run(true));
        steps.step("lints of the library alone", || lint_alone("--package=steersman"));
        steps.step("documentation", check_documentation);
        steps.step("macOS", crate::targets::check_macos);
    }
    steps.step("site", crate::site::site);
    steps.step("licences, bans and sources", || {
        let deny = tools::cargo_deny()?;
        run(std::process::Command::new(deny).current_dir(crate::run::root()?).args([
            "--all-features",
            "check",
            "--hide-inclusion-graph",
            "licenses",
            "bans",
            "sources",
        ]))
    });
    steps.step("unused dependencies", || {
        let mut machete = std::process::Command::new(tools::cargo_machete()?);
        run(machete.current_dir(crate::run::root()?).arg("--skip-target-dir"))
    });
    steps.step("crate archives", || crate::crates::check(is_thorough));
    steps.step("Python scripts", python::check_scripts);
    steps.step("workflows", check_workflows);
    steps.step("field tables", || schema::run(true));
    steps.step("reference", || reference::run(true));
    steps.finish()
}

fn lint_workspace() -> Result<()> {
    run(&mut cargo(&["clippy", "--quiet", "--workspace", "--all-targets", TASK_PROGRAMS, "--", "--deny", "warnings"])?)
}

/// Lints an embeddable crate with only those features of its dependencies that it asks for.
fn lint_alone(package: &str) -> Result<()> {
    run(&mut cargo(&["clippy", "--quiet", package, "--no-default-features", "--", "--deny", "warnings"])?)
}

fn check_documentation() -> Result<()> {
    // With the examples, cargo selects the features of the tests, and reuses the dependencies of the step `lints`.
    let mut doc =
        cargo(&["doc", "--quiet", "--workspace", "--no-deps", "--lib", "--bins", "--examples", TASK_PROGRAMS])?;
    run(doc.env("RUSTDOCFLAGS", "--deny warnings"))
}

/// Lints the workflows in `.github`.
fn check_workflows() -> Result<()> {
    let mut lint = std::process::Command::new(clients::ACTIONLINT.dir()?.join("actionlint"));
    // Otherwise the result would depend on which of these programs are installed.
    run(lint.args(["-shellcheck=", "-pyflakes="]).current_dir(crate::run::root()?))
}

/// Applies automatic corrections: the field tables, the reference, lint suggestions, and finally the formatting.
///
/// # Errors
/// Names the failed steps; all steps run.
pub(crate) fn fix() -> Result<()> {
    let mut steps = Steps::default();
    steps.step("field tables", || schema::run(false));
    steps.step("reference", || reference::run(false));
    steps.step("lints", || {
        run(&mut cargo(&[
            "clippy",
            "--quiet",
            "--workspace",
            "--all-targets",
            TASK_PROGRAMS,
            "--fix",
            "--allow-dirty",
            "--allow-staged",
        ])?)
    });
    steps.step("format", || run(&mut cargo(&["fmt", "--all"])?));
    steps.finish()
}
