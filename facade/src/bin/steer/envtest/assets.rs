//! `steer envtest-assets`: the directory from which test frameworks start their API server.

use anyhow::{Context as _, bail};
use clap::Args;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use steersman_cli::out;

/// The release of Kubernetes whose API is served.
pub(super) const KUBERNETES_VERSION: &str = "1.34.0";
/// The programs that test frameworks expect.
const PROGRAMS: [&str; 3] = ["etcd", "kube-apiserver", "kubectl"];

/// The arguments of `envtest-assets`.
#[derive(Debug, Args)]
pub(crate) struct EnvtestAssets {
    /// Directory for KUBEBUILDER_ASSETS or KUBE_API_TEST_DIR; created if missing
    #[arg(value_name = "DIR")]
    dir: PathBuf,
}

/// Links the programs to this one, and prints the absolute path of the directory.
///
/// # Errors
/// When the directory cannot be written, or has other programs with these names.
pub(crate) fn run(options: &EnvtestAssets) -> anyhow::Result<()> {
    let steer = std::env::current_exe().context("cannot find this program")?;
    let dir = std::path::absolute(&options.dir).with_context(|| format!("invalid directory {:?}", options.dir))?;
    let architecture = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
    // kube-api-test looks for a directory with the version and the platform.
    let versioned = dir.join(format!("k8s/{KUBERNETES_VERSION}-linux-{architecture}"));
    let links: Vec<PathBuf> = [&dir, &versioned].iter().flat_map(|dir| PROGRAMS.map(|name| dir.join(name))).collect();
    if let Some(other) = links.iter().find(|link| is_other_program(link, &steer)) {
        bail!("{} exists and is not a link to steer: remove it, or choose another directory", other.display());
    }
    std::fs::create_dir_all(&versioned).with_context(|| format!("cannot create {}", versioned.display()))?;
    for link in &links {
        replace_link(link, &steer).with_context(|| format!("cannot create {}", link.display()))?;
    }
    out::println(dir.display().to_string())
}

/// Returns whether a path exists and is not a link to this program or another copy of it.
fn is_other_program(path: &Path, steer: &Path) -> bool {
    match std::fs::read_link(path) {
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
