//! `steer envtest-assets`: the directory from which test frameworks start their API server.
//!
//! As those of Kubernetes' own programs, the name of a directory states the version: `k8s/1.35.0-linux-amd64` has the
//! links that serve 1.35. The `kube-apiserver` at the top is a link to one of these.

use anyhow::{Context as _, bail};
use clap::Args;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use steersman::KubernetesVersion;
use steersman_cli::out;

const API_SERVER: &str = "kube-apiserver";
/// The programs that test frameworks expect.
const PROGRAMS: [&str; 3] = ["etcd", API_SERVER, "kubectl"];
/// Maximum links to follow, as in Linux.
const MAX_LINKS: usize = 40;

/// The arguments of `envtest-assets`.
#[derive(Debug, Args)]
pub(crate) struct EnvtestAssets {
    /// Directory to use as KUBEBUILDER_ASSETS or KUBE_API_TEST_DIR; created if missing
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// Kubernetes API version to serve, such as 1.35. Default: the version in DIR's name, or else the latest
    #[arg(long, value_name = "VERSION")]
    kubernetes_version: Option<KubernetesVersion>,
}

/// Links the programs to this one, and prints the absolute path of the directory.
///
/// # Errors
/// When the directory cannot be written, or has other programs with these names.
pub(crate) fn run(options: &EnvtestAssets) -> anyhow::Result<()> {
    let steer = std::env::current_exe().context("cannot find the path of this program")?;
    let dir = std::path::absolute(&options.dir).with_context(|| format!("invalid directory {:?}", options.dir))?;
    let version = options.kubernetes_version.or_else(|| version_in_name(&dir)).unwrap_or_default();
    // kube-api-test chooses among these by itself.
    let mut dirs: Vec<PathBuf> = KubernetesVersion::all().map(|version| dir.join(versioned_dir(version))).collect();
    dirs.push(dir.clone());
    let links: Vec<PathBuf> = dirs.iter().flat_map(|dir| PROGRAMS.map(|name| dir.join(name))).collect();
    if let Some(other) = links.iter().find(|link| is_other_program(link, &steer)) {
        bail!("{} exists and is not a link to steer: remove it, or choose another directory", other.display());
    }
    for dir in &dirs {
        std::fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    }
    let top_server = dir.join(API_SERVER);
    let chosen_server = versioned_dir(version).join(API_SERVER);
    for link in &links {
        let target = if *link == top_server { &chosen_server } else { &steer };
        replace_link(link, target).with_context(|| format!("cannot create {}", link.display()))?;
    }
    out::println(dir.display().to_string())
}

/// Returns the version that a `kube-apiserver` with this path serves: that of the last directory with one in its name
/// among those that its links lead through.
pub(super) fn version_of(program: &Path) -> KubernetesVersion {
    let links =
        std::iter::successors(locate(program), |link| Some(link.parent()?.join(std::fs::read_link(link).ok()?)));
    let servers = links.take(MAX_LINKS).filter(|link| link.ends_with(API_SERVER));
    servers.filter_map(|link| version_in_name(link.parent()?)).last().unwrap_or_default()
}

/// Returns the absolute path of a program. A shell passes only the name of one that it has found on `PATH`.
fn locate(program: &Path) -> Option<PathBuf> {
    if program.components().count() > 1 {
        return std::path::absolute(program).ok();
    }
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|dir| dir.join(program)).find(|file| file.is_file())
}

/// Returns the directory of a version, relative to the top one.
fn versioned_dir(version: KubernetesVersion) -> PathBuf {
    let architecture = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
    format!("k8s/{version}.0-linux-{architecture}").into()
}

/// Returns the version of a directory such as `1.35.2-linux-amd64`, or the oldest one if that is too old to be served.
fn version_in_name(dir: &Path) -> Option<KubernetesVersion> {
    let (release, _) = dir.file_name()?.to_str()?.split_once("-linux-")?;
    let minor: u16 = release.trim_start_matches('v').strip_prefix("1.")?.split('.').next()?.parse().ok()?;
    KubernetesVersion::all().find(|version| version.minor() >= minor)
}

/// Returns whether a path exists and is not a link to this program, to another copy of it, or to one of the versions.
fn is_other_program(path: &Path, steer: &Path) -> bool {
    match std::fs::read_link(path) {
        Ok(target) if KubernetesVersion::all().any(|version| target.starts_with(versioned_dir(version))) => false,
        Ok(target) => target != steer && target.file_name().is_none_or(|name| name != "steer"),
        Err(error) => error.kind() == ErrorKind::InvalidInput,
    }
}

/// Creates a link in one step, since parallel test runs may use the directory.
fn replace_link(link: &Path, target: &Path) -> std::io::Result<()> {
    let new = link.with_extension(format!("new-{}", std::process::id()));
    std::os::unix::fs::symlink(target, &new)?;
    std::fs::rename(&new, link)
}
