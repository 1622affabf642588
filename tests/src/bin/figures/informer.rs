//! JSON beside protobuf, with the client of Go in `tests/conformance/informer`.

use crate::peer::publish;
use crate::scale::run_pods;
use crate::steer;
use std::path::Path;
use std::process::{Command, Stdio};
use steersman_tests::process::Signal;

const TESTS: &str = env!("CARGO_MANIFEST_DIR");

fn informer(kubeconfig: &Path, server: Option<u32>) -> String {
    let mut go = Command::new("go");
    go.args(["run", "."]).arg(kubeconfig).args(server.map(|pid| pid.to_string()));
    go.current_dir(Path::new(TESTS).join("conformance/informer")).env("CGO_ENABLED", "0").env("GOWORK", "off");
    let output = go.stderr(Stdio::inherit()).output().expect("go starts");
    assert!(output.status.success(), "the informer failed");
    String::from_utf8(output.stdout).expect("text")
}

/// Checks that both formats give the same objects, and publishes their CPU times.
pub(crate) fn formats() {
    let mut cluster = steer(&["--nodes", "0", "--simulated-nodes", "2", "--default-runtime", "simulated"]);
    for file in ["compare/fields/pod.yaml", "compare/fields/workloads.yaml", "../docs/examples/shop.yaml"] {
        cluster.kubectl().ok(&["apply", "-f", &format!("{TESTS}/{file}")]);
    }
    informer(cluster.kubeconfig(), None);
    cluster.stop(Signal::KILL);
    let (mut cluster, _) = run_pods(10_000);
    publish("informer", &informer(cluster.kubeconfig(), Some(cluster.pid())));
    cluster.stop(Signal::KILL);
}
