//! `steer test-cluster`, which stands in for `steer up` in a comparison with an older version of Kubernetes.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use steersman_tests::steer::binary;
use tempfile::NamedTempFile;

/// A running test cluster. Dropping it stops the cluster.
#[derive(Debug)]
pub(crate) struct TestCluster {
    process: Child,
    kubeconfig: NamedTempFile,
}

impl TestCluster {
    /// Starts an API of this version, and waits until it is ready. Like the Kubernetes that it is compared with, it has
    /// no controllers and mounts no tokens into pods.
    pub(crate) fn start(version: &str) -> Self {
        let mut command = Command::new(binary());
        command.args(["test-cluster", "--api-only", "--kubernetes-version", version]);
        let process = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().expect("steer starts");
        let mut cluster = Self { process, kubeconfig: NamedTempFile::new().expect("a temporary file") };
        // The cluster closes its output after the kubeconfig.
        let mut output = cluster.process.stdout.take().expect("the output is piped");
        let size = std::io::copy(&mut output, &mut cluster.kubeconfig).expect("the kubeconfig is written");
        assert!(size > 0, "steer test-cluster has printed no kubeconfig");
        cluster
    }

    pub(crate) fn kubeconfig(&self) -> &Path {
        self.kubeconfig.path()
    }
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        // An error means that it has already ended.
        let _ended = self.process.kill();
        let _waited = self.process.wait();
    }
}
