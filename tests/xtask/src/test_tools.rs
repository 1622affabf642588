//! The tools of the second tier of tests. Each is downloaded once to `target/tools`, and none is installed.

use crate::kubectl::{kubectls, version};
use crate::packages::{depends, programs, with_libraries};
use crate::postgres::postgres;
use crate::{clients, go, npm, python};
use anyhow::{Context, Result};
use std::ffi::OsString;

/// The accessibility checker.
const AXE: &str = "axe-core@4.14.1";

/// The variables that tell the tests where their tools are.
pub(crate) type Environment = Vec<(&'static str, OsString)>;

/// Something that a suite needs besides Rust.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TestTool {
    Axe,
    /// A name server that takes dynamic updates.
    Bind,
    /// `buildkitd` and `buildctl`, for the stand-in for BuildKit's official image.
    BuildKit,
    Chromium,
    /// The libraries of the example operators, an OIDC provider, and a client of the Model Context Protocol.
    ClientLibraries,
    /// Helm, Kustomize and OpenSSL.
    ClientPrograms,
    Curl,
    Faketime,
    /// The programs from which tests build container images.
    Images,
    Kubectl,
    Nftables,
    /// An ACME server.
    Pebble,
    PgBouncer,
    Postgres,
    Prometheus,
    /// The dependencies of our Python package, and pytest.
    Python,
    Restic,
    /// OpenSSH, and the other programs of the machines that tests set up over SSH.
    Ssh,
    /// iptables, and the rules of ufw.
    Ufw,
}

impl TestTool {
    /// Downloads the tool unless it is there, and returns its variables.
    ///
    /// # Errors
    /// When the tool is not available.
    pub(crate) fn fetch(self) -> Result<Environment> {
        let (variable, value): (_, OsString) = match self {
            Self::ClientLibraries => return clients::libraries(),
            Self::Axe => ("STEERSMAN_AXE", npm::files(AXE).context("axe-core needs npm")?.join("axe.min.js").into()),
            Self::Bind => ("STEERSMAN_BIND", package("bind9")?),
            Self::BuildKit => ("STEERSMAN_BUILDKIT", go::tools("tests/system/buildkit", go::Build::Quick)?.into()),
            Self::Chromium => ("STEERSMAN_CHROMIUM", package("chromium")?),
            Self::ClientPrograms => ("STEERSMAN_CLIENT_TOOLS", clients::programs()?.into()),
            Self::Curl => ("STEERSMAN_CURL", package("curl")?),
            Self::Faketime => ("STEERSMAN_FAKETIME", faketime()?),
            Self::Images => ("STEERSMAN_IMAGE_PACKAGES", image_packages()?),
            Self::Kubectl => ("STEERSMAN_KUBECTLS", kubectl_paths()?),
            Self::Nftables => ("STEERSMAN_NFTABLES", package("nftables")?),
            Self::Pebble => ("STEERSMAN_PEBBLE", package("pebble")?),
            Self::PgBouncer => ("STEERSMAN_PGBOUNCER", package("pgbouncer")?),
            Self::Postgres => ("STEERSMAN_POSTGRES", postgres().with_context(|| unavailable("postgresql"))?.into()),
            Self::Prometheus => ("STEERSMAN_PROMETHEUS", prometheus()?),
            Self::Python => ("STEERSMAN_PYTHONPATH", python::modules().context("PyYAML and pytest need pip")?.into()),
            Self::Restic => ("STEERSMAN_RESTIC", restic()?),
            Self::Ssh => ("STEERSMAN_SSH", ssh_packages()?),
            Self::Ufw => ("STEERSMAN_UFW", std::env::join_paths([package("iptables")?, package("ufw")?])?),
        };
        Ok(vec![(variable, value)])
    }
}

fn unavailable(package: &str) -> String {
    format!("Debian's package `{package}` is not available: put it where `apt-get download` finds it")
}

/// Returns the directory that has a package of Debian and its libraries.
fn package(name: &str) -> Result<OsString> {
    Ok(with_libraries(name).with_context(|| unavailable(name))?.into())
}

fn faketime() -> Result<OsString> {
    let dir = programs("libfaketime", &["libfaketime.so.1"]).with_context(|| unavailable("libfaketime"))?;
    Ok(dir.join("libfaketime.so.1").into())
}

fn prometheus() -> Result<OsString> {
    Ok(programs("prometheus", &["prometheus", "promtool"]).with_context(|| unavailable("prometheus"))?.into())
}

/// Returns the directory of Debian's restic, which is the oldest version that backups work with.
fn restic() -> Result<OsString> {
    Ok(programs("restic", &["restic"]).with_context(|| unavailable("restic"))?.into())
}

fn ssh_packages() -> Result<OsString> {
    let roots = ["curl", "openssh-client", "openssh-server", "openssl", "sudo"].map(package);
    Ok(std::env::join_paths(roots.into_iter().collect::<Result<Vec<_>>>()?)?)
}

fn kubectl_paths() -> Result<OsString> {
    let kubectls = kubectls()?;
    for kubectl in &kubectls {
        println!("   kubectl {} at {}", version(kubectl)?, kubectl.display());
    }
    std::env::join_paths(&kubectls).context("a path to kubectl holds a colon")
}

/// Returns the directories with the programs from which tests build container images.
fn image_packages() -> Result<OsString> {
    let mut names =
        ["busybox-static", "nginx", "openssh-client", "redis-tools", "runc", "uidmap"].map(str::to_owned).to_vec();
    for name in depends(&["python3"])? {
        if name.starts_with("python3.") {
            names.push(format!("{name}-minimal"));
        }
    }
    let mut roots = names.iter().map(|name| package(name)).collect::<Result<Vec<_>>>()?;
    roots.push(postgres().with_context(|| unavailable("postgresql"))?.into());
    Ok(std::env::join_paths(roots)?)
}
