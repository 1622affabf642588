//! `controller-runtime`: runs the suites of that library against `steer envtest-assets`. The library is a dependency of
//! the Go module in `tests/conformance/controller-runtime`, which states its version.

use crate::binaries::build_steer;
use crate::clients::{GO, empty_dir};
use crate::run::{Steps, capture, root, run, target_dir};
use anyhow::{Result, ensure};
use std::process::{Command, Stdio};

const PREFIX: &str = "sigs.k8s.io/controller-runtime/pkg/";
/// The packages that start a control plane.
const STARTERS: [&str; 2] = ["envtest", "internal/testing/controlplane"];
/// Prints each package on a line, followed by the packages that its tests import.
const LIST_FORMAT: &str = r#"{{.ImportPath}} {{join .TestImports " "}} {{join .XTestImports " "}}"#;
/// Two groups of tests never start the assets, and cannot run here. The first downloads Kubernetes 1.28. The second runs
/// scripts in place of kube-apiserver, and files in Go's module cache are not executable.
const SKIPPED: [&str; 2] =
    ["-skip=/aggregatedDiscovery=false", "-ginkgo.skip=insecure ?serving is (set|disabled), on (a binary|binaries)"];

/// Runs the suites of these packages, or of all that start a control plane.
///
/// # Errors
/// When a package is unknown, Go is not available, or a build or a test fails.
pub(crate) fn controller_runtime(wanted: &[&str]) -> Result<()> {
    let listing = capture(go()?.args(["list", "-f", LIST_FORMAT]).arg(format!("{PREFIX}...")))?;
    let known = with_control_plane(&listing);
    ensure!(!known.is_empty(), "no package of controller-runtime imports {}", STARTERS.join(" or "));
    for package in wanted {
        ensure!(known.contains(package), "there is no suite {package}: choose from {}", known.join(", "));
    }
    let steer = build_steer(&[])?;
    let assets = empty_dir(target_dir()?.join("controller-runtime"))?;
    capture(Command::new(steer).arg("envtest-assets").arg(&assets))?;
    let packages = if wanted.is_empty() { known } else { wanted.to_vec() };
    let mut steps = Steps::default();
    for package in packages {
        let mut test = go()?;
        // Without optimization, the build takes a fraction of the time.
        test.args(["test", "-vet=off", "-gcflags=all=-N -l -dwarf=false", "-count=1", "-timeout=30m"]);
        test.arg(format!("{PREFIX}{package}")).args(SKIPPED).arg("-ginkgo.no-color");
        test.env("KUBEBUILDER_ASSETS", &assets).env_remove("USE_EXISTING_CLUSTER");
        steps.step(package, || run(&mut test));
    }
    steps.finish()
}

fn go() -> Result<Command> {
    let mut go = Command::new(GO.dir()?.join("go"));
    go.current_dir(root()?.join("tests/conformance/controller-runtime")).stdin(Stdio::null());
    go.env("CGO_ENABLED", "0").env("GOWORK", "off");
    Ok(go)
}

/// Returns the packages of a listing whose tests start a control plane.
fn with_control_plane(listing: &str) -> Vec<&str> {
    let mut found = Vec::new();
    for line in listing.lines() {
        let packages: Vec<&str> = line.split_whitespace().filter_map(|path| path.strip_prefix(PREFIX)).collect();
        if packages.iter().any(|package| STARTERS.contains(package)) {
            found.push(packages[0]);
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suites_are_selected_by_the_imports_of_their_tests() {
        let listing = format!("{PREFIX}cache testing {PREFIX}envtest\n{PREFIX}envtest os\n{PREFIX}log {PREFIX}cache\n");
        assert_eq!(with_control_plane(&listing), ["cache", "envtest"]);
    }
}
