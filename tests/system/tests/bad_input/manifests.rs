//! Manifests that are invalid YAML, not objects, or invalid objects.

use crate::{TIMEOUT, assert_error, cluster, each, kubectl, steer, steer_fails};
use std::path::PathBuf;
use steersman_tests::manifests::Web;
use steersman_tests::steer::{Options, SteerUp};
use steersman_tests::wait::until;

/// A temporary file with a text.
struct File {
    dir: tempfile::TempDir,
}

impl File {
    fn new(text: &str) -> Self {
        let dir = tempfile::tempdir().expect("a temporary folder");
        std::fs::write(dir.path().join("bad.yaml"), text).expect("written");
        File { dir }
    }

    fn path(&self) -> String {
        self.dir.path().join("bad.yaml").to_str().expect("a path in UTF-8").to_owned()
    }
}

/// Asserts that `steer apply` and `steer up` reject a file, and that nothing is started or left
/// behind.
#[track_caller]
fn unreadable(text: &str, words: &[&str]) {
    starts_nothing(text, words, &[]);
}

/// Like [`unreadable`], for `steer up` with these flags.
#[track_caller]
fn starts_nothing(text: &str, words: &[&str], flags: &[&str]) {
    let file = File::new(text);
    let kubeconfig = cluster().kubeconfig();
    steer_fails(kubeconfig, &["apply", "-f", &file.path()], words);
    let data = file.dir.path().join("data");
    let data_dir = data.to_str().expect("a path in UTF-8");
    let up = ["up", "--data-dir", data_dir, "--listen", "127.0.0.1:0", "-f", &file.path()];
    let output = steer_fails(kubeconfig, &[&up[..], flags].concat(), words);
    assert!(!output.stdout.contains("ready:"), "refused before anything starts: {output}");
    assert!(!data.exists(), "no trace is left: {output}");
}

/// Asserts that `steer apply` rejects a manifest and creates nothing.
#[track_caller]
fn refused(purpose: &str, text: &str, words: &[&str]) {
    let kubectl = kubectl(purpose);
    let file = File::new(text);
    let args = ["apply", "--namespace", kubectl.namespace(), "-f", &file.path()];
    steer_fails(cluster().kubeconfig(), &args, words);
    let left = kubectl.ok(&["get", "configmaps,deployments,pods,services", "--output", "name"]);
    let left: Vec<&str> = left.lines().filter(|name| !name.ends_with("kube-root-ca.crt")).collect();
    assert!(left.is_empty(), "{left:?}");
}

#[test]
fn malformed_yaml_is_refused_with_its_position() {
    let good = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: good}\n";
    let torn = "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: torn\n labels: {}\n";
    unreadable(torn, &["bad.yaml", "malformed", "line 5, column 2"]);
    // The position refers to the file and not to the document, as in an editor.
    unreadable(&format!("{good}---\n{torn}"), &["bad.yaml", "document 2", "line 9, column 2"]);
    unreadable("apiVersion: v1\nkind: ConfigMap: x\n", &["bad.yaml", "line 2"]);
}

#[test]
fn invalid_manifests_prevent_a_strict_start() {
    let good = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: good}\n";
    let bad = |text: &str, words: &[&str]| starts_nothing(&format!("{good}---\n{text}"), words, &["--strict"]);
    bad(
        "apiVersion: apps/v1\nkind: Deplyment\nmetadata: {name: a}\n",
        &["document 2", "no matches for kind \"Deplyment\""],
    );
    bad("apiVersion: v1\nkind: Deployment\nmetadata: {name: a}\n", &["document 2", "apps/v1"]);
    bad("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndate: {}\n", &["document 2", "unknown field \"date\""]);
}

#[test]
fn a_cluster_serves_without_the_manifests_that_are_refused_and_names_them_all() {
    let map = |name: &str| format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {name}}}\n");
    let unserved = |kind: &str| format!("apiVersion: example.com/v1\nkind: {kind}\nmetadata: {{name: a}}\n");
    let all = [unserved("Shop"), map("first"), map("Not_A_Name"), unserved("Till"), map("last")];
    let file = File::new(&all.join("---\n"));
    let up = SteerUp::start_with(Options::with(&["-f", &file.path()]));
    let continues = "the cluster is running without the rejected objects";
    until(TIMEOUT, "it says so", || up.output().contains(continues), || up.output());
    let log = up.output();
    for word in ["Shop", "Not_A_Name", "document 3", "Till", "document 4"] {
        assert!(log.contains(word), "no {word:?} in {log}");
    }
    up.kubectl().ok(&["get", "configmap", "first", "last"]);
}

#[test]
fn good_documents_of_a_malformed_file_are_not_applied() {
    let kubectl = kubectl("malformed");
    let file = File::new("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: good}\n---\na: [\n");
    let args = ["apply", "--namespace", kubectl.namespace(), "-f", &file.path()];
    steer_fails(cluster().kubeconfig(), &args, &["document 2", "line "]);
    kubectl.fails(&["get", "configmap", "good"], &["not found"]);
}

#[test]
fn documents_that_are_not_objects_are_refused() {
    unreadable("just words\n", &["bad.yaml", "apiVersion", "kind", "metadata"]);
    unreadable("apiVersion: v1\nmetadata: {name: a}\n", &["bad.yaml", "no kind"]);
    unreadable("kind: ConfigMap\nmetadata: {name: a}\n", &["bad.yaml", "no apiVersion"]);
    unreadable("# nothing\n", &["bad.yaml", "no object"]);
}

#[test]
fn a_missing_file_is_named() {
    let gone = PathBuf::from("/nonexistent/manifests/shop.yaml");
    let gone = gone.to_str().expect("UTF-8");
    for command in ["apply", "up", "delete"] {
        let output = steer(cluster().kubeconfig(), &[command, "-f", gone]);
        assert_ne!(output.status, Some(0), "{output}");
        assert_error(&output, &[gone, "No such file"]);
    }
}

#[test]
fn deep_and_bombed_yaml_is_refused_at_once() {
    let head = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n";
    unreadable(&format!("{head}data: {}{}\n", "[".repeat(100_000), "]".repeat(100_000)), &["line 4", "levels deep"]);
    unreadable(&format!("{head}data: {}a{}\n", "{a: ".repeat(2000), "}".repeat(2000)), &["line 4", "levels deep"]);
    // Each line multiplies the size by nine; the last would have ten billion words.
    let mut bomb = format!("{head}x0: &x0 [l, l, l, l, l, l, l, l, l]\n");
    for at in 1..11 {
        let before = at - 1;
        bomb.push_str(&format!("x{at}: &x{at} [{}]\n", vec![format!("*x{before}"); 9].join(", ")));
    }
    unreadable(&bomb, &["alias", "line "]);
}

#[test]
fn unknown_kinds_are_refused_by_name() {
    let shop = "apiVersion: example.com/v1\nkind: Shop\nmetadata: {name: a}\n";
    refused("kind", shop, &["Shop", "example.com/v1", "does not serve"]);
    // The message must show that another version of the kind exists.
    refused("version", &Web::named("a").deployment().replace("apps/v1", "apps/v7"), &["Deployment", "apps/v7"]);
    each("kinds", |k| {
        k.fails_with(&["apply", "-f", "-"], shop, &["Shop", "example.com/v1"]);
    });
}

#[test]
fn unknown_fields_are_refused_by_path() {
    let slip = Web::named("web").deployment().replace("replicas:", "replica:");
    let slips = slip.replace("containerPort:", "containrPort:");
    let path = "spec.template.spec.containers[0].ports[0].containrPort";
    refused("fields", &slips, &["unknown field \"spec.replica\"", "did you mean \"replicas\"", path]);
    each("slips", |k| match k.minor() {
        // Old versions of kubectl validate on the client, with the schema from the server.
        20 => drop(k.fails_with(&["apply", "-f", "-"], &slip, &["unknown field \"replica\""])),
        _ => drop(k.fails_with(&["apply", "--validate=strict", "-f", "-"], &slip, &["unknown field \"spec.replica\""])),
    });
}

#[test]
fn unknown_fields_can_be_accepted_with_a_warning() {
    let kubectl = kubectl("warned");
    let file = File::new("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndatas: {}\n");
    let args = ["apply", "--namespace", kubectl.namespace(), "--validate", "warn", "-f", &file.path()];
    let output = steer(cluster().kubeconfig(), &args);
    assert_eq!(output.status, Some(0), "{output}");
    assert_error(&output, &["unknown field \"datas\""]);
}

#[test]
fn names_that_are_too_long_or_odd_are_refused() {
    let named = |name: &str| format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {name}}}\n");
    refused("long", &named(&"a".repeat(254)), &["metadata.name", "253"]);
    refused("odd", &named("Has_Capitals"), &["metadata.name", "Has_Capitals", "lower case"]);
    let service = Web::named(&"a".repeat(64)).service();
    refused("service", &service, &["metadata.name", "63"]);
    let label = format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: a, labels: {{x: {}}}}}\n", "a".repeat(64));
    refused("label", &label, &["metadata.labels", "63"]);
}

#[test]
fn impossible_numbers_are_refused() {
    let web = Web::named("web").deployment();
    let with = |resources: &str| web.replace("command:", &format!("resources: {resources}\n          command:"));
    refused(
        "negative",
        &web.replace("replicas: 2", "replicas: -1"),
        &["spec.replicas", "-1", "greater than or equal to 0"],
    );
    refused("fraction", &web.replace("replicas: 2", "replicas: 1.5"), &["spec.replicas", "1.5"]);
    refused("huge", &web.replace("replicas: 2", "replicas: 3000000000"), &["spec.replicas", "3000000000"]);
    refused("words", &with("{requests: {cpu: lots}}"), &["resources.requests.cpu", "lots", "100m"]);
    refused(
        "below",
        &with("{requests: {cpu: \"-1\"}}"),
        &["resources.requests[cpu]", "-1", "greater than or equal to 0"],
    );
    let upside_down = with("{requests: {memory: 2Gi}, limits: {memory: 1Gi}}");
    refused("limits", &upside_down, &["resources.requests", "2Gi", "memory limit of 1Gi"]);
    refused("port", &web.replace("containerPort: 8080", "containerPort: 70000"), &["containerPort", "70000", "65535"]);
    let standstill = web.replace("maxSurge: 1", "maxSurge: 0");
    refused("rolling", &standstill, &["maxUnavailable", "maxSurge", "0"]);
}

#[test]
fn a_selector_must_match_its_template() {
    let other = Web::named("web").deployment().replace("matchLabels: {app: web}", "matchLabels: {app: shop}");
    refused("selector", &other, &["spec.template.metadata.labels", "selector", "does not match"]);
    let none = Web::named("web").deployment().replace("matchLabels: {app: web}", "matchLabels: {}");
    refused("empty", &none, &["spec.selector"]);
    each("selectors", |k| {
        k.ok_with(&["apply", "-f", "-"], &Web { replicas: 0, ..Web::named("web") }.deployment());
        let moved = Web::named("web").deployment().replace("{app: web}", "{app: shop}");
        k.fails_with(&["apply", "-f", "-"], &moved, &["spec.selector", "immutable"]);
    });
}
