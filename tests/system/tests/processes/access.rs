//! Programs in pods reach the API with the token of their service account.

use super::{Options, SteerUp, TIMEOUT};
use base64::Engine as _;
use serde_json::{Value, json};
use steersman_tests::agent::Agent;
use steersman_tests::kubectl::{Kubectl, binaries};
use steersman_tests::process::Signal;
use steersman_tests::wait::until;

const CREDENTIALS: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

/// Runs a script in a pod of the account `robot`, with `$KUBECTL`, and returns its output.
fn run(k: &Kubectl, name: &str, script: &str, more: &Value) -> String {
    let env = json!([{"name": "KUBECTL", "value": binaries()[0]}, {"name": "KUBECACHEDIR", "value": "/dev/null"}]);
    let container = json!({"name": "main", "command": ["sh", "-c", script], "env": env});
    let mut spec = json!({"serviceAccountName": "robot", "restartPolicy": "Never", "containers": [container]});
    for (field, value) in more.as_object().expect("fields") {
        let owner = if field == "volumeMounts" { &mut spec["containers"][0] } else { &mut spec };
        owner[field] = value.clone();
    }
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec});
    k.ok_with(&["create", "-f", "-"], &pod.to_string());
    let phase = || k.json(&["get", "pod", name])["status"]["phase"].clone();
    let has_ended = || matches!(phase().as_str(), Some("Succeeded" | "Failed"));
    until(TIMEOUT, "the pod ends", has_ended, || k.ok(&["describe", "pod", name]));
    k.ok(&["logs", name]).trim().to_owned()
}

fn with_robot(up: &SteerUp) -> Kubectl {
    let k = up.kubectl();
    k.ok(&["create", "serviceaccount", "robot"]);
    k.ok(&["create", "rolebinding", "robot", "--clusterrole=view", "--serviceaccount=default:robot"]);
    k
}

#[test]
fn kubectl_in_a_pod_has_the_roles_of_its_account_on_local_and_joined_nodes() {
    let up = SteerUp::start_with(Options::with(&["--default-runtime", "process", "--node-name", "near"]));
    let k = with_robot(&up);
    let _far = Agent::join(&up, "far");
    // Without credentials, kubectl would try a default address.
    let script = format!(
        "test -s {CREDENTIALS}/token -o -s \"$KUBECONFIG\" || exit; \
         $KUBECTL get serviceaccount robot -o name; $KUBECTL auth can-i list secrets"
    );
    for node in ["near", "far"] {
        let more = json!({"nodeSelector": {"kubernetes.io/hostname": node}});
        assert_eq!(run(&k, node, &script, &more), "serviceaccount/robot\nno");
    }
    let script = format!("test -s {CREDENTIALS}/token || echo none$KUBECONFIG");
    assert_eq!(run(&k, "without", &script, &json!({"automountServiceAccountToken": false})), "none");
}

#[test]
#[ignore = "needs root"]
fn a_projected_volume_has_a_token_for_its_audience() {
    let up = SteerUp::start();
    let k = with_robot(&up);
    let sources = json!([{"serviceAccountToken": {"path": "vault", "audience": "vault", "expirationSeconds": 600}}]);
    let more = json!({"volumes": [{"name": "tokens", "projected": {"sources": sources}}],
        "volumeMounts": [{"name": "tokens", "mountPath": "/var/run/secrets/tokens"}]});
    let output = run(&k, "p", &format!("cat {CREDENTIALS}/namespace; echo; cat /var/run/secrets/tokens/vault"), &more);
    let (namespace, token) = output.split_once('\n').expect("two lines");
    let review = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview",
        "spec": {"token": token, "audiences": ["vault"]}});
    let user = k.ok_with(&["create", "-f", "-", "-o", "jsonpath={.status.user.username}"], &review.to_string());
    assert_eq!((namespace, user.trim()), ("default", "system:serviceaccount:default:robot"));
}

#[test]
fn tokens_and_aggregated_roles_survive_a_restart_and_are_audited() {
    let dir = tempfile::tempdir().expect("a directory");
    let log = dir.path().join("audit.log");
    let options = || Options::with(&["--nodes", "0", "--audit-log-path", log.to_str().expect("UTF-8")]);
    let mut up = SteerUp::start_with(options());
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "type": "kubernetes.io/service-account-token",
        "metadata": {"name": "robot", "annotations": {"kubernetes.io/service-account.name": "robot"}}});
    up.kubectl().ok_with(&["create", "-f", "-"], &secret.to_string());
    let k = with_robot(&up);
    k.ok(&["create", "clusterrole", "leases", "--verb=list", "--resource=leases"]);
    k.ok(&["label", "clusterrole", "leases", "rbac.authorization.k8s.io/aggregate-to-view=true"]);
    k.wait_for(TIMEOUT, "secret/robot", "{.data.namespace}", "ZGVmYXVsdA==");
    let aggregated = || k.ok(&["get", "clusterrole", "view", "-o", "json"]);
    until(TIMEOUT, "the role is aggregated", || aggregated().contains("\"leases\""), aggregated);
    let stored = k.ok(&["get", "secret", "robot", "-o", "jsonpath={.data.token}"]);
    let stored = base64::engine::general_purpose::STANDARD.decode(stored.trim()).expect("base64");
    let tokens = [k.ok(&["create", "token", "robot"]), String::from_utf8(stored).expect("text")];

    let data = up.data();
    up.stop(Signal::TERM);
    let up = SteerUp::start_with(Options { data: Some(data.clone()), ..options() });
    let authority = data.path().join("ca.crt");
    for token in tokens {
        let server = ["--server", up.url(), "--certificate-authority", authority.to_str().expect("UTF-8")];
        let args = [&server[..], &["--token", token.trim(), "get", "leases"]].concat();
        Kubectl::new(&binaries()[0], "/dev/null".as_ref()).ok(&args);
    }
    let log = std::fs::read_to_string(&log).expect("a log");
    let of_robot = log.lines().filter(|line| line.contains("system:serviceaccount:default:robot\""));
    assert_eq!(of_robot.filter(|line| line.contains("\"leases\"") && line.contains("127.0.0.1")).count(), 2, "{log}");
}

#[test]
fn a_granted_kubeconfig_has_one_role_in_one_namespace_until_it_is_revoked() {
    let up = SteerUp::start_with(Options::with(&["--nodes", "0"]));
    let k = up.kubectl();
    let steer = k.with_program(steersman_tests::steer::binary());
    k.ok(&["create", "namespace", "team"]);
    let grant = ["access", "grant", "ann", "--role=edit", "--namespace=team"];
    let granted = steer.run(&[&grant[..], &["--ttl=30d"]].concat());
    assert!(granted.stderr.contains("namespace/team now enforces the Pod Security level baseline"), "{granted}");
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(file.path(), &granted.stdout).expect("written");
    let ann = Kubectl::new(&binaries()[0], file.path());
    ann.ok(&["create", "configmap", "a", "--namespace=team"]);
    ann.with_program(steersman_tests::steer::binary()).ok(&["get", "configmaps", "--namespace=team", "--at=0s"]);
    ann.fails(&["get", "configmaps", "--namespace=default"], &["Forbidden"]);
    ann.fails(&["get", "serviceaccount", "ann", "--namespace=steersman-access"], &["forbidden"]);

    steer.fails(&grant, &["ann already has a grant"]);
    steer.fails(&["access", "grant", "Ann@example.com", "--role=view"], &["lower-case", "such as ann-example-com"]);
    steer.fails(&["access", "grant", "bob", "--role=edit/../view"], &["there is no role"]);
    steer.fails(&["access", "grant", "bob", "--role=edit", "--remote"], &["cannot reach", "--listen 0.0.0.0:6443"]);
    steer.fails(&["access", "grant", "bob", "--role=edit", "--ttl=2000000h"], &["2^32"]);
    let listed = steer.ok(&["access", "list"]);
    let cells: Vec<&str> = listed.split_whitespace().skip(5).collect();
    assert!(matches!(cells[..], ["ann", "team", "edit", _, "Active"]), "{listed}");

    steer.ok(&["access", "revoke", "ann"]);
    steer.fails(&["access", "revoke", "ann"], &["has no grant"]);
    steer.ok(&grant);
    ann.fails(&["get", "configmaps", "--namespace=team"], &["logged in"]);
}
