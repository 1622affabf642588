//! A pod that shows its credentials for the API to a test, and the certificate of a local Ingress.

use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use steersman_application::gateway::Entry;
use steersman_domain::Secret;
use steersman_tests::kubectl::{Kubectl, binaries};

/// A pod that copies its `token` and `ca.crt` into a directory twice a second.
pub(super) struct Witness(PathBuf);

impl Witness {
    /// Creates the pod on a node. If it `calls` the API, it appends the result of each request to `results`.
    pub(super) fn start(k: &Kubectl, within: &Path, node: &str, calls: bool) -> Self {
        let directory = within.join(node);
        std::fs::create_dir(&directory).expect("a directory");
        let call = if calls { "$KUBECTL get --raw /version >/dev/null 2>>results && echo ok >>results" } else { ":" };
        let script = format!(
            "cd {}; from=/var/run/secrets/kubernetes.io/serviceaccount; \
             test -z \"$KUBECONFIG\" || from=$(dirname \"$KUBECONFIG\"); \
             while :; do for file in token ca.crt; do cat $from/$file >copy && mv copy $file; done; {call}; sleep 0.5; done",
            directory.display()
        );
        let env = json!([{"name": "KUBECTL", "value": binaries()[0]}, {"name": "KUBECACHEDIR", "value": "/dev/null"}]);
        let spec = json!({"nodeSelector": {"kubernetes.io/hostname": node}, "runtimeClassName": "process",
            "terminationGracePeriodSeconds": 0, "containers": [{"name": "main", "command": ["sh", "-c", script], "env": env}]});
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": node}, "spec": spec});
        k.ok_with(&["create", "-f", "-"], &pod.to_string());
        Witness(directory)
    }

    /// Returns one of its files, or an empty text before the pod has written it.
    pub(super) fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.0.join(file)).unwrap_or_default()
    }
}

/// Creates an Ingress whose certificate is from the authority of the cluster.
pub(super) fn create_local_ingress(k: &Kubectl) {
    k.ok(&["create", "ingress", "local", "--rule=web.localhost/*=web:8080"]);
}

/// Returns the certificate that the gateways get for that Ingress, from a list of the Secrets in `kube-system`.
pub(super) fn ingress_certificate(secrets: &str) -> Option<String> {
    let secrets: Value = serde_json::from_str(secrets).ok()?;
    for secret in secrets["items"].as_array()? {
        let secret: Secret = serde_json::from_value(secret.clone()).ok()?;
        if let Ok(entry) = Entry::decode(&secret)
            && let Some(pair) = entry.certificates.iter().find_map(|certificate| certificate.pair.as_ref())
        {
            return Some(pair.chain.clone());
        }
    }
    None
}
