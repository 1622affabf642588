//! The tools and libraries of the suite `clients`, and the task `clients`, which runs the example
//! operators in Go and Java. Their first builds take minutes, so `test` leaves them out.

use crate::binaries::build_steer;
use crate::kubectl::on_path;
use crate::run::{Steps, capture, root, run, target_dir};
use crate::test_tools::Environment;
use crate::tools::tools_dir;
use crate::{conda, go, python};
use anyhow::{Context, Result, bail};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The example operators, relative to the workspace.
const EXAMPLES: &str = "docs/examples/operators";

/// A program, and the conda-forge packages that provide it.
pub(crate) struct Tool {
    program: &'static str,
    /// Arguments that print its version, and the prefix of the versions that are good enough.
    version: (&'static [&'static str], &'static str),
    packages: &'static [&'static str],
    /// Provides it on a machine without `micromamba`.
    otherwise: fn() -> Result<PathBuf>,
}

const HELM: Tool = Tool {
    program: "helm",
    version: (&["version", "--short"], "v4."),
    packages: &["kubernetes-helm=4.2.0"],
    otherwise: || go::program("helm", "helm.sh/helm/v4/cmd/helm@v4.2.0"),
};
const KUSTOMIZE: Tool = Tool {
    program: "kustomize",
    version: (&["version"], "v5."),
    packages: &["kustomize=5.8.1"],
    otherwise: || go::program("kustomize", "sigs.k8s.io/kustomize/kustomize/v5@v5.8.1"),
};
pub(crate) const ACTIONLINT: Tool = Tool {
    program: "actionlint",
    version: (&["-version"], "1.7."),
    packages: &["actionlint=1.7.12"],
    otherwise: || go::program("actionlint", "github.com/rhysd/actionlint/cmd/actionlint@v1.7.12"),
};
const OPENSSL: Tool = Tool {
    program: "openssl",
    version: (&["version"], "OpenSSL 3."),
    packages: &["openssl=3"],
    otherwise: || bail!("install OpenSSL 3"),
};
pub(crate) const GO: Tool = Tool {
    program: "go",
    version: (&["version"], "go version"),
    packages: &["go-nocgo=1.26"],
    otherwise: go::toolchain,
};
const MAVEN: Tool = Tool {
    program: "mvn",
    version: (&["--version"], ""),
    packages: &["maven=3.9", "openjdk=17"],
    otherwise: || bail!("install Maven, or micromamba to fetch it"),
};

impl Tool {
    /// Returns the directory of the program: that on `PATH` if its version fits, else a download.
    pub(crate) fn dir(&self) -> Result<PathBuf> {
        let path = std::env::var_os("PATH");
        let (args, prefix) = self.version;
        let fits = |program: &PathBuf| capture(Command::new(program).args(args)).is_ok_and(|v| v.starts_with(prefix));
        let dir = match on_path(self.program, path.as_deref()).filter(fits).as_deref().and_then(Path::parent) {
            Some(dir) => Ok(dir.to_owned()),
            None if on_path("micromamba", path.as_deref()).is_none() => (self.otherwise)(),
            None => conda::programs(&self.packages.join("-").replace('=', "-"), self.packages),
        };
        dir.with_context(|| format!("{} is not available", self.program))
    }
}

/// Fetches the libraries that the suite `clients` needs, and returns their variables.
///
/// # Errors
/// When a library is not available.
pub(crate) fn libraries() -> Result<Environment> {
    // In parallel, since each download also waits for its registry.
    let (kopf, node) = std::thread::scope(|scope| {
        let kopf = scope.spawn(python_libraries);
        let node = node_libraries("client-node", &format!("{EXAMPLES}/node"));
        (kopf.join(), node)
    });
    let Ok(kopf) = kopf else { bail!("a download has panicked") };
    let kopf = kopf.context("the operator in Python needs python3 3.11 or newer, with pip")?;
    let node = node.context("the operator in JavaScript needs node 18 or newer, with npm")?;
    Ok(vec![
        ("STEERSMAN_KOPF", kopf.into()),
        ("STEERSMAN_MCP_MODULES", node_libraries("mcp", "tests/system/tests/clients/mcp")?.into()),
        ("STEERSMAN_NODE_MODULES", node.into()),
        ("STEERSMAN_OIDC_MODULES", node_libraries("oidc", "tests/system/tests/clients/oidc")?.into()),
    ])
}

/// Returns a directory with links to Helm, Kustomize and OpenSSL, so that none hides another.
///
/// # Errors
/// When a program is not available.
pub(crate) fn programs() -> Result<PathBuf> {
    let dir = empty_dir(tools_dir()?.join("clients"))?;
    for tool in [HELM, KUSTOMIZE, OPENSSL] {
        let program = tool.dir()?.join(tool.program);
        std::os::unix::fs::symlink(&program, dir.join(tool.program))
            .with_context(|| format!("cannot link {}", program.display()))?;
    }
    Ok(dir)
}

/// Creates a directory, or empties it.
///
/// # Errors
/// When it cannot be removed or created.
pub(crate) fn empty_dir(dir: PathBuf) -> Result<PathBuf> {
    if dir.exists() {
        std::fs::remove_dir_all(&dir).with_context(|| format!("cannot remove {}", dir.display()))?;
    }
    std::fs::create_dir_all(&dir).with_context(|| format!("cannot make {}", dir.display()))?;
    Ok(dir)
}

fn read_example(file: &str) -> Result<String> {
    std::fs::read_to_string(root()?.join(EXAMPLES).join(file)).with_context(|| format!("cannot read {EXAMPLES}/{file}"))
}

fn python_libraries() -> Result<PathBuf> {
    let requirements = read_example("python/requirements.txt")?;
    // The list is complete, and the test imports a small part of it.
    let mut args = vec!["--no-deps", "--no-compile"];
    args.extend(requirements.lines().filter(|line| !line.starts_with('#')));
    python::packages("kopf", &args)
}

/// Installs the packages that a folder of this tree locks.
pub(crate) fn node_libraries(name: &str, project: &str) -> Result<PathBuf> {
    let dir = tools_dir()?.join(name);
    let project = root()?.join(project);
    let lock = std::fs::read_to_string(project.join("package-lock.json"))?;
    // Written last, so that an interrupted download is repeated, and one of other versions too.
    let mark = dir.join("installed");
    if !std::fs::read_to_string(&mark).is_ok_and(|installed| installed == lock) {
        let dir = empty_dir(dir.clone())?;
        std::fs::copy(project.join("package.json"), dir.join("package.json"))?;
        std::fs::write(dir.join("package-lock.json"), &lock)?;
        let mut npm = Command::new("npm");
        npm.args(["ci", "--loglevel=error", "--ignore-scripts", "--no-audit", "--no-fund"]).current_dir(&dir);
        run(npm.stdin(Stdio::null()).stdout(Stdio::null()))?;
        std::fs::write(&mark, lock).with_context(|| format!("cannot write {}", mark.display()))?;
    }
    Ok(dir.join("node_modules"))
}

/// Runs the tests of the operators in Go and Java against `steer envtest-assets`.
///
/// # Errors
/// When a tool is not available, or a build or a test fails.
pub(crate) fn clients() -> Result<()> {
    let steer = build_steer(&[])?;
    // A copy, since Maven builds beside its sources.
    let dir = empty_dir(target_dir()?.join("clients"))?;
    run(Command::new("cp").arg("-R").arg(root()?.join(EXAMPLES).join(".")).arg(&dir))?;
    let assets = dir.join("assets");
    capture(Command::new(steer).arg("envtest-assets").arg(&assets))?;
    let test = |tool: &Tool, example: &str, args: &[&str]| {
        let bin = tool.dir()?;
        let path = std::env::var_os("PATH").unwrap_or_default();
        let path = std::env::join_paths([bin.clone()].into_iter().chain(std::env::split_paths(&path)))?;
        let mut command = Command::new(bin.join(tool.program));
        command.args(args).current_dir(dir.join(example)).stdin(Stdio::null()).env("PATH", path);
        command.env("KUBEBUILDER_ASSETS", &assets).env_remove("USE_EXISTING_CLUSTER");
        run(command.env("KUBE_API_TEST_DIR", &assets))
    };
    let mut steps = Steps::default();
    steps.step("controller-runtime with envtest", || test(&GO, "go", &["test", "-count=1", "-v", "./..."]));
    steps.step("fabric8 with kube-api-test", || {
        test(&MAVEN, "java", &["--batch-mode", "--no-transfer-progress", "test"])
    });
    steps.finish()
}
