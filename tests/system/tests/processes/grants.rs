//! A laptop and a pipeline, with the kubeconfigs of `steer access grant`.

use super::TIMEOUT;
use super::servers::Backend;
use std::path::Path;
use steersman_tests::kubectl::{Kubectl, binaries};
use steersman_tests::netns::Hosts;
use steersman_tests::process::Signal;
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::until;

const SHOP: &str = "name: shop
services:
  web: {image: 'web:1', restart: always, volumes: ['data:/data'], x-steersman: {host: shop.localhost, port: 8000}}
volumes: {data: {}}
";

/// Runs `steer access grant`, and returns a `steer` with the new kubeconfig, and the messages.
#[track_caller]
fn grant(up: &SteerUp, dir: &Path, line: &str) -> (Kubectl, String) {
    let words: Vec<&str> = ["access", "grant"].into_iter().chain(line.split(' ')).collect();
    let granted = up.kubectl().with_program(binary()).run(&words);
    assert_eq!(granted.status, Some(0), "{granted}");
    let file = dir.join(words[2]);
    std::fs::write(&file, &granted.stdout).expect("written");
    (Kubectl::new(&binaries()[0], &file).with_program(binary()), granted.stderr)
}

#[track_caller]
fn has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is missing in: {text}");
}

#[test]
fn a_pipeline_runs_a_project_with_a_grant_for_its_namespace() {
    // The site needs ports 80 and 443, which the gateway of a parallel test may hold.
    Hosts::new("pipeline").on(0, run_a_project_with_a_grant);
}

fn run_a_project_with_a_grant() {
    let up = SteerUp::start_with(Options::with(&["--default-runtime", "simulated", "--simulated-nodes", "1"]));
    let dir = tempfile::tempdir().expect("a folder");
    let (ci, messages) = grant(&up, dir.path(), "ci --role=edit --namespace=shop");
    has(&messages, "namespace/shop created");
    has(&messages, "works only on this machine");
    let file = dir.path().join("compose.yaml");
    std::fs::write(&file, SHOP).expect("written");
    let file = file.to_str().expect("UTF-8");

    let applied = ci.ok(&["apply", "-f", file, "--wait"]);
    for part in ["namespace/shop unchanged", "web 1/1 ready", "ingress/web: https://shop.localhost"] {
        has(&applied, part);
    }
    let compose = |words: &[&str]| ci.ok(&[&["compose", "-f", file], words].concat());
    compose(&["up", "--detach", "--wait"]);
    has(&compose(&["ps"]), "shop-web-1");
    has(&compose(&["ls"]), "running(1)");
    compose(&["logs"]);
    ci.ok(&["why"]);
    ci.ok(&["why", "statefulset/web"]);
    ci.ok(&["top", "pods"]);
    let url = ["why", "https://shop.localhost/"];
    has(&ci.run(&url).stdout, "Ingress/shop/web");
    let (guest, _) = grant(&up, dir.path(), "guest --role=edit --namespace=team");
    guest.fails(&url, &["Forbidden", "is served by an Ingress or a route that"]);
    let all_sites = ["get", "--raw", "/apis/steersman.io/v1/trace?ingressesIn=shop"];
    has(&ci.with_program(&binaries()[0]).ok(&all_sites), "https://shop.localhost");
    guest.with_program(&binaries()[0]).fails(&all_sites, &["Forbidden"]);
    guest.fails(&["why", "web", "--namespace=shop"], &["Forbidden", "in the namespace \"shop\""]);
    guest.fails(&["why", "web"], &["no service or workload \"web\" was found in the namespace team:"]);
    ci.fails(&["compose", "-f", file, "-p", "other", "up", "--detach"], &["add --namespace shop"]);
    compose(&["down", "--volumes"]);

    // Only a Namespace that needs no change passes.
    let labelled = "{apiVersion: v1, kind: Namespace, metadata: {name: shop, labels: {a: b}}}";
    ci.fails_with(&["apply", "-f", "-"], labelled, &["Forbidden"]);
}

#[test]
fn a_grant_that_can_create_pods_keeps_them_off_the_hosts() {
    let up = SteerUp::start_with(Options::with(&["--nodes", "0"]));
    let dir = tempfile::tempdir().expect("a folder");
    let admin = up.kubectl();
    let steer = admin.with_program(binary());
    let level = |namespace: &str| {
        admin.ok(&[
            "get",
            "namespace",
            namespace,
            r"-ojsonpath={.metadata.labels.pod-security\.kubernetes\.io/enforce}",
        ])
    };
    let spec =
        "{restartPolicy: Never, containers: [{name: a, image: a}], volumes: [{name: a, hostPath: {path: /srv}}]}";
    let pod = format!("{{apiVersion: v1, kind: Pod, metadata: {{name: a}}, spec: {spec}}}");

    grant(&up, dir.path(), "viewer --role=view --namespace=shop");
    assert_eq!(level("shop"), "");
    let (ann, _) = grant(&up, dir.path(), "ann --role=edit --namespace=new");
    assert_eq!(level("new"), "baseline");
    ann.fails_with(&["apply", "-f", "-"], &pod, &["violates PodSecurity"]);

    // A CronJob has no pods between its runs.
    let job = format!("{{schedule: '@yearly', jobTemplate: {{spec: {{template: {{spec: {spec}}}}}}}}}");
    let cron_job = format!("{{apiVersion: batch/v1, kind: CronJob, metadata: {{name: copy}}, spec: {job}}}");
    steer.ok_with(&["apply", "--namespace=shop", "-f", "-"], &cron_job);
    let refused = ["access", "grant", "ci", "--role=edit", "--namespace=shop"];
    steer.fails(&refused, &["cronjob/copy in shop: hostPath volumes", "--allow-host-access"]);
    let (ci, _) = grant(&up, dir.path(), "ci --role=edit --namespace=shop --allow-host-access");
    assert_eq!(level("shop"), "");
    ci.ok_with(&["apply", "-f", "-"], &pod);

    admin.ok(&["label", "namespace", "default", "pod-security.kubernetes.io/enforce=privileged"]);
    steer.fails(&["access", "grant", "bob", "--role=edit"], &["is labelled privileged", "--allow-host-access"]);
    grant(&up, dir.path(), "bob --role=edit --allow-host-access");
}

#[test]
fn a_grant_does_not_weaken_the_default_level_of_the_server() {
    let dir = tempfile::tempdir().expect("a folder");
    let file = dir.path().join("admission.yaml");
    let settings = "{apiVersion: apiserver.config.k8s.io/v1, kind: AdmissionConfiguration, plugins: [{name: PodSecurity, \
        configuration: {apiVersion: pod-security.admission.config.k8s.io/v1, kind: PodSecurityConfiguration, \
        defaults: {enforce: restricted}}}]}";
    std::fs::write(&file, settings).expect("written");
    let flag = format!("--admission-control-config-file={}", file.display());
    let up = SteerUp::start_with(Options::with(&["--nodes", "0", &flag]));
    let (ann, _) = grant(&up, dir.path(), "ann --role=edit --namespace=shop");
    ann.with_program(&binaries()[0]).fails(&["run", "a", "--image=a"], &["violates PodSecurity \"restricted"]);
}

#[test]
fn revoking_a_grant_closes_its_watches_and_streams() {
    let up = SteerUp::start();
    let dir = tempfile::tempdir().expect("a folder");
    let admin = up.kubectl();
    let (ann, _) = grant(&up, dir.path(), "ann --role=edit --namespace=default --allow-host-access");
    let ann = ann.with_program(&binaries()[0]);
    let overrides = r#"--overrides={"spec": {"terminationGracePeriodSeconds": 0}}"#;
    admin.ok(&["run", "a", "--image=none", overrides, "--command", "--", "sh", "-c", "echo started; exec sleep 600"]);
    admin.ok(&["wait", "--for=condition=Ready", "pod/a", "--timeout=60s"]);
    let streams = [
        (ann.start(&["get", "pods", "--watch"]), "Running"),
        (ann.start(&["logs", "a", "--follow"]), "started"),
        (ann.start(&["exec", "a", "--", "sh", "-c", "echo inside; exec sleep 600"]), "inside"),
        (ann.start(&["port-forward", "a", "--address=127.0.0.1", ":8080"]), "Forwarding"),
    ];
    streams.iter().for_each(|(stream, text)| stream.wait_for_output(TIMEOUT, text));
    admin.with_program(binary()).ok(&["access", "revoke", "ann"]);
    for (stream, text) in streams {
        has(&stream.finish(TIMEOUT).stdout, text);
    }
}

#[test]
fn an_administrator_has_the_whole_cluster_also_when_the_first_server_is_down() {
    let mut first = Backend::Raft.first(&[]);
    let others = [(); 2].map(|()| Backend::Raft.another(&first, &[]));
    Backend::Raft.wait_for_voters(&first.kubectl());
    let dir = tempfile::tempdir().expect("a folder");
    let (confined, messages) = grant(&first, dir.path(), "ann --role=cluster-admin");
    has(&messages, "cluster-admin applies only to the namespace default");
    confined.fails(&["get", "nodes"], &["Forbidden"]);
    let (me, messages) = grant(&first, dir.path(), "me --role=cluster-admin --all-namespaces");
    has(&messages, &format!("at {}", first.url()));
    me.with_program(&binaries()[0]).ok(&["get", "nodes"]);

    first.stop(Signal::TERM);
    let list = || me.run(&["access", "list"]);
    until(TIMEOUT, "another server responds", || list().stdout.contains(" * "), || list().to_string());
    me.start(&["dashboard"]).wait_for_output(TIMEOUT, "/#/sign-in/");
    let admin = others[0].kubectl();
    admin.with_program(binary()).ok(&["access", "revoke", "me"]);
    admin.fails(&["get", "clusterrolebinding", "steersman-access:me"], &["not found"]);
}

#[test]
#[ignore = "needs root"]
fn a_remote_grant_works_on_another_host_and_names_only_what_the_certificate_has() {
    let hosts = Hosts::new("grants");
    let dir = tempfile::tempdir().expect("a folder");
    hosts.on(0, || {
        let options = Options::with(&["--nodes", "0", "--dashboard", "off", "--tls-san", "k8s.example.com"]);
        let up = SteerUp::start_with(Options { listen: Some("0.0.0.0:6443".into()), ..options });
        let (me, messages) = grant(&up, dir.path(), "me --role=cluster-admin -A --remote");
        has(&messages, &format!("at https://{}:6443", hosts.address(0)));
        hosts.on(1, || {
            me.ok(&["get", "nodes"]);
            me.start(&["dashboard"]).wait_for_output(TIMEOUT, "/#/sign-in/");
        });

        grant(&up, dir.path(), "named --role=view --remote --server=https://k8s.example.com:6443");
        let unnamed = "unnamed --role=view --server=https://other.example.com:6443";
        let refused = format!("access grant {unnamed} --remote");
        me.fails(&refused.split(' ').collect::<Vec<_>>(), &["--tls-san other.example.com"]);
        has(&grant(&up, dir.path(), unnamed).1, "warning: the server's certificate is not valid for other.example.com");
    });
}
