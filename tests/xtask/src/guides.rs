//! Plays the commands of the guides, and checks each of their programs with the dependency lines that precede it in its guide.
//!
//! A crate of its own for each guide would compile the workspace again. So rustc gets the results of
//! [`clippy`] instead: `steersman` with exactly the features of its line, and no crate that has
//! no line. Other crates have their features in the workspace, which must include those of their lines.

use crate::arch::Arch;
use crate::binaries::build_steer;
use crate::conda;
use crate::features::clippy;
use crate::kubectl::kubectls;
use crate::machine::qemu;
use crate::packages::with_libraries;
use crate::released::{CURRENT, released_binary};
use crate::run::{capture, root, run, target_dir};
use crate::test_tools::TestTool;
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The page that upgrades a server of the current release. It is played only on request.
pub(crate) const UPGRADE_SCENARIO: &str = "tests/conformance/upgrade_over_ssh.md";

/// A line of `[dependencies]`.
#[derive(Clone, Debug, PartialEq)]
struct Dependency<'a> {
    name: &'a str,
    /// Differs from the name if the line renames the crate.
    package: &'a str,
    /// Empty for a crate of the workspace.
    version: &'a str,
    features: Vec<&'a str>,
    has_default_features: bool,
}

#[derive(Debug, PartialEq)]
struct Program<'a> {
    /// Number of its first line in the guide.
    line: usize,
    source: &'a str,
    dependencies: Vec<Dependency<'a>>,
}

/// Plays the commands of the guides with the options of `tests/conformance/guides.py`.
///
/// # Errors
/// When a tool is not available, the build fails, or a command prints another output than its guide.
pub(crate) fn play(options: &[&str]) -> Result<()> {
    let kubectl = kubectls()?.pop().context("there is no kubectl")?;
    let mut path = vec![with_libraries("nftables")?.join("usr/sbin")];
    path.extend(kubectl.parent().map(Path::to_owned));
    for tool in [TestTool::Restic, TestTool::ClientPrograms] {
        path.extend(tool.fetch()?.into_iter().map(|(_, dir)| PathBuf::from(dir)));
    }
    path.extend(std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()));

    let mut script = Command::new("python3");
    script.arg("-B").arg(root()?.join("tests/conformance/guides.py")).args(options);
    script.env("PATH", std::env::join_paths(path)?);
    script.env("STEERSMAN_ALERTMANAGER", with_libraries("prometheus-alertmanager")?);
    script.env("STEERSMAN_MMDEBSTRAP", with_libraries("mmdebstrap")?).env("STEERSMAN_QEMU", qemu(Arch::X86_64)?);
    script.env("STEERSMAN_RCLONE", conda::programs("rclone", &["rclone=1"])?);
    for tool in [TestTool::Bind, TestTool::BuildKit, TestTool::Images, TestTool::Pebble] {
        script.envs(tool.fetch()?);
    }
    if options.contains(&UPGRADE_SCENARIO) {
        script.arg("--released").arg(released_binary(CURRENT)?);
    }
    if !options.contains(&"--steer") {
        script.arg("--steer").arg(build_steer(&[])?);
    }
    run(script.arg("--output").arg(target_dir()?.join("played/guides")).stdin(Stdio::null()))
}

/// Checks the programs of all guides.
///
/// # Errors
/// When a program has an error or a warning, or its lines do not fit the crates of the workspace.
pub(crate) fn check() -> Result<()> {
    let dir = root()?.join("target/guides");
    std::fs::create_dir_all(&dir)?;
    let in_docs = std::fs::read_dir(root()?.join("docs/guides"))?.chain(std::fs::read_dir(root()?.join("docs"))?);
    for entry in in_docs.chain(std::fs::read_dir(root()?)?) {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "md") {
            for program in programs(&std::fs::read_to_string(&path)?) {
                compile(&program, &dir).with_context(|| format!("{}:{}", path.display(), program.line))?;
            }
        }
    }
    Ok(())
}

fn compile(program: &Program<'_>, dir: &Path) -> Result<()> {
    let library = program.dependencies.iter().find(|it| it.name == "steersman").context("no line for steersman")?;
    let has_binary = library.package == "steersman" && library.has_default_features;
    ensure!(!has_binary, "the line for steersman lacks `default-features = false`");
    // `steersman` re-exports the domain, which always has this feature here.
    let needs_testing = ["Mock", "testing::", "::testing"].iter().any(|word| program.source.contains(word));
    ensure!(!needs_testing || library.features.contains(&"testing"), "the program needs the feature `testing`");
    let messages = capture(&mut clippy(library.package, &library.features, "json-render-diagnostics")?)?;
    let artifacts: Vec<Value> = messages.lines().map(serde_json::from_str).collect::<Result<_, _>>()?;
    let file = dir.join("program.rs");
    // Errors then have the line numbers of the guide.
    std::fs::write(&file, "\n".repeat(program.line - 1) + program.source)?;
    let mut rustc = Command::new(std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()));
    rustc.current_dir(root()?).args(["--edition=2024", "--emit=metadata", "--deny=warnings", "--out-dir"]).arg(dir);
    for dependency in &program.dependencies {
        let compiled = find(dependency, &artifacts)?;
        rustc.arg(format!("--extern={}={}", dependency.name.replace('-', "_"), compiled.display()));
        rustc.args(compiled.parent().map(|deps| format!("-Ldependency={}", deps.display())));
    }
    run(rustc.arg(file))
}

/// Returns the metadata of a dependency, or its library if it has macros.
fn find(dependency: &Dependency<'_>, artifacts: &[Value]) -> Result<PathBuf> {
    let Dependency { package: name, version, features, .. } = dependency;
    let file = |artifact: &Value| {
        let (_, found) = artifact["package_id"].as_str()?.rsplit_once(['@', '#'])?;
        let enabled = artifact["features"].as_array()?;
        let fits = artifact["target"]["name"] == name.replace('-', "_")
            && (version.is_empty() || format!("{found}.").starts_with(&format!("{version}.")))
            && features.iter().all(|feature| enabled.iter().any(|enabled| enabled == feature));
        // The dependencies of macros are compiled in full, and have two files.
        match artifact["filenames"].as_array()?.as_slice() {
            [file] if fits => file.as_str().map(PathBuf::from),
            _ => None,
        }
    };
    artifacts.iter().find_map(file).with_context(|| {
        format!("{name} {version} with {features:?} is not compiled: correct its line, or add it to `workspace-features` of xtask")
    })
}

/// Returns the source of each program of a guide.
pub(crate) fn sources(guide: &str) -> Vec<&str> {
    programs(guide).into_iter().map(|program| program.source).collect()
}

/// Returns the programs of a guide. The lines of all earlier blocks of dependencies add up, and a later line for
/// a crate replaces the earlier one.
fn programs(guide: &str) -> Vec<Program<'_>> {
    let mut programs = Vec::new();
    let mut dependencies = Vec::new();
    let mut line = 1;
    for (index, part) in guide.split("\n```").enumerate() {
        match part.split_once('\n').filter(|_| index % 2 == 1) {
            Some(("toml", block)) if block.contains("dependencies]") || block.contains("# in addition") => {
                for added in block.lines().filter_map(dependency) {
                    dependencies.retain(|earlier: &Dependency<'_>| earlier.name != added.name);
                    dependencies.push(added);
                }
            }
            Some((language, source)) if language.starts_with("rust") => {
                programs.push(Program { line: line + 1, source, dependencies: dependencies.clone() });
            }
            _ => {}
        }
        line += part.matches('\n').count() + 1;
    }
    programs
}

fn dependency(line: &str) -> Option<Dependency<'_>> {
    let (name, value) = line.split('#').next()?.split_once(" = ")?;
    let version = value.strip_prefix('"').or_else(|| Some(value.split_once("version = \"")?.1));
    let features = value.split_once(" features = [").and_then(|(_, rest)| rest.split(']').next());
    let package = value.split_once("package = \"").and_then(|(_, rest)| rest.split('"').next());
    Some(Dependency {
        name,
        package: package.unwrap_or(name),
        version: version.and_then(|rest| rest.split('"').next()).unwrap_or_default(),
        features: features.unwrap_or_default().split('"').skip(1).step_by(2).collect(),
        has_default_features: !value.contains("default-features = false"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_has_the_dependency_lines_before_it() {
        let guide = "# Guide\n```toml\n[dependencies]\n\
            steersman = { path = \"x\", default-features = false, features = [\"a\", \"b\"] }  # or git = \"URL\"\n\
            ```\n```rust\nfirst\n```\n```toml\nstore = \"memory\"\n```\n\
            ```toml\ntoml = \"1\"  # in addition\n```\n```rust,no_run\nsecond\n```\n";
        let library = Dependency {
            name: "steersman",
            package: "steersman",
            version: "",
            features: vec!["a", "b"],
            has_default_features: false,
        };
        let toml = Dependency {
            name: "toml",
            package: "toml",
            version: "1",
            features: Vec::new(),
            has_default_features: true,
        };
        let first = Program { line: 7, source: "first", dependencies: vec![library.clone()] };
        let second = Program { line: 16, source: "second", dependencies: vec![library, toml] };
        assert_eq!(programs(guide), [first, second]);
    }
}
