//! The promises of `docs/security.md`, played by the user of its recipe.

use crate::gateway::define_gateway_api;
use crate::network::{pod_ip, server, service};
use crate::pressure::hoarder;
use crate::registry::Registry;
use crate::routed::{load, with_spec};
use crate::{TIMEOUT, apply, catalog, has, isolation, pod, shell, start, try_shell, wait_for_status, waiting_message};
use serde_json::{Value, json};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use steersman_tests::kubectl::{Kubectl, binaries};
use steersman_tests::netns::Hosts;
use steersman_tests::search::files_containing;
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::{eventually, until};

/// Runs the commands of the recipe, and returns the client of the user `ann`, whose namespace is `shop`.
fn follow_recipe(admin: &Kubectl, kubeconfig: &Path) -> Kubectl {
    let page = std::fs::read_to_string(steersman_tests::tree::root().join("docs/security.md")).unwrap();
    for line in page.lines().skip_while(|line| *line != "```sh").skip(1).take_while(|line| *line != "```") {
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["kubectl", ref args @ ..] => drop(admin.ok(args)),
            ["steer", ref args @ .., ">", _] => {
                std::fs::write(kubeconfig, admin.with_program(binary()).ok(args)).unwrap()
            }
            _ => panic!("an unknown step: {line}"),
        }
    }
    Kubectl::new(&binaries()[0], kubeconfig)
}

#[track_caller]
fn refused(k: &Kubectl, object: &Value, reason: &str) {
    k.fails_with(&["create", "--validate=false", "-f", "-"], &object.to_string(), &[reason]);
}

fn object(api_version: &str, kind: &str, name: &str, spec: Value) -> Value {
    json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, "spec": spec})
}

fn ingress(name: &str, host: &str, path: &str, service: &str) -> Value {
    let backend = json!({"service": {"name": service, "port": {"number": 80}}});
    let rule = json!({"host": host, "http": {"paths": [{"path": path, "pathType": "Prefix", "backend": backend}]}});
    object("networking.k8s.io/v1", "Ingress", name, json!({"rules": [rule]}))
}

/// Returns the gateway's response, or nothing if it does not listen yet.
fn get(host: &str, path: &str) -> String {
    let mut response = String::new();
    if let Ok(mut stream) = TcpStream::connect("127.0.0.1:80") {
        let sent = write!(stream, "GET {path} HTTP/1.0\r\nhost: {host}\r\n\r\n");
        let _shown_by_the_response = sent.and_then(|()| stream.read_to_string(&mut response));
    }
    response
}

fn wait_until_served(host: &str, text: &str) {
    until(TIMEOUT, host, || get(host, "/").contains(text), || get(host, "/"));
}

fn the_role_ends_at_the_namespace_and_undoes_nothing_of_the_recipe(ann: &Kubectl) {
    for args in [
        "get secrets --namespace=default",
        "exec victim --namespace=default -- true",
        "label namespace shop pod-security.kubernetes.io/enforce-",
        "delete quota shop",
        "create rolebinding more --clusterrole=admin --user=ann",
        "delete validatingwebhookconfiguration any",
        "delete mutatingwebhookconfiguration any",
        "delete runtimeclass container",
        "delete persistentvolume any",
        "create configmap steersman-dns --namespace=kube-system",
    ] {
        ann.fails(&args.split(' ').collect::<Vec<_>>(), &["orbidden"]);
    }
    let volume =
        json!({"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/srv"}});
    refused(ann, &object("v1", "PersistentVolume", "host", volume), "orbidden");
    refused(ann, &pod("process", json!({}), json!({"image": "none"})), "violates PodSecurity");
}

/// Lets the user also write Endpoints and HTTPRoutes, as some administrators do. `edit` includes neither.
fn grant_more(admin: &Kubectl) {
    define_gateway_api(admin);
    for args in [
        "create role more --namespace=shop --verb=* --resource=endpoints,httproutes.gateway.networking.k8s.io",
        "create rolebinding more --namespace=shop --role=more --serviceaccount=steersman-access:ann",
    ] {
        admin.ok(&args.split(' ').collect::<Vec<_>>());
    }
}

fn the_node_sends_nothing_to_the_loopback_for_a_pod(admin: &Kubectl, ann: &Kubectl) {
    let local = Registry::start();
    let host = local.host();
    let port: u16 = host.trim_start_matches("localhost:").parse().unwrap();
    let request = json!({"httpGet": {"host": "127.0.0.1", "port": port}});
    let probed = pod("probed", json!({}), json!({"readinessProbe": request}));
    refused(ann, &probed, "probe or lifecycle host");
    // The rules of earlier releases of Kubernetes admit such a probe.
    admin.ok(&["label", "namespace", "shop", "pod-security.kubernetes.io/enforce-version=v1.33"]);
    let hooked = pod("hooked", json!({"restartPolicy": "Never"}), json!({"lifecycle": {"postStart": request}}));
    apply(ann, &[probed, hooked, pod("pulled", json!({}), json!({"image": format!("{host}/a/b:1")}))]);
    wait_for_status(ann, "pulled", |status| status.to_string().contains("closed to this pod"));
    let closed = "127.0.0.1 is the node's loopback address";
    let events = [format!("Readiness probe failed: {closed}"), format!("PostStartHook failed: {closed}")];
    ann.wait_for_output(TIMEOUT, &["get", "events"], &[&events[0], &events[1]]);

    has(&try_shell(ann, "own", &format!("wget -qO- host.steersman.internal:{port}")).stderr, "can't connect");
    let subsets = json!([{"addresses": [{"ip": "127.0.0.1"}], "ports": [{"port": port}]}]);
    let endpoints = json!({"apiVersion": "v1", "kind": "Endpoints", "metadata": {"name": "a"}, "subsets": subsets});
    refused(ann, &endpoints, "exposes a host port");
    assert!(local.take_requests().is_empty());
}

fn the_host_names_of_another_namespace_stay_with_it(admin: &Kubectl, ann: &Kubectl) {
    apply(admin, &[ingress("victim", "victim.test", "/", "victim")]);
    wait_until_served("victim.test", "victim");
    apply(ann, &[ingress("taken", "victim.test", "/index.html", "own"), ingress("zz-own", "own.test", "/", "own")]);
    wait_until_served("own.test", "own");
    assert!(get("victim.test", "/index.html").ends_with("victim\n"));

    let alias = json!({"type": "ExternalName", "externalName": "victim.default.svc.cluster.local"});
    apply(ann, &[object("v1", "Service", "alias", alias), ingress("alias", "alias.test", "/", "alias")]);
    ann.wait_for_output(TIMEOUT, &["get", "events"], &["steersman.io/share-with"]);
    assert!(!get("alias.test", "/").contains("victim"));

    let reference = json!({"name": "victim", "namespace": "default", "port": 80});
    let listener =
        json!({"name": "http", "protocol": "HTTP", "port": 8099, "allowedRoutes": {"namespaces": {"from": "All"}}});
    let gateway = json!({"gatewayClassName": "steersman", "listeners": [listener]});
    apply(admin, &[object("gateway.networking.k8s.io/v1", "Gateway", "shared", gateway)]);
    let route =
        json!({"parentRefs": [{"name": "shared", "namespace": "default"}], "rules": [{"backendRefs": [reference]}]});
    apply(ann, &[object("gateway.networking.k8s.io/v1", "HTTPRoute", "borrowed", route)]);
    ann.wait_for_output(TIMEOUT, &["get", "httproute/borrowed", "--output=json"], &["RefNotPermitted"]);
}

fn a_policy_keeps_the_user_from_another_namespace(admin: &Kubectl, ann: &Kubectl) {
    let fetch = format!("timeout 1 wget -qO- {}", pod_ip(admin, "victim"));
    crate::shell_until(ann, "own", &fetch, "victim");
    let spec = json!({"podSelector": {}, "ingress": [{"from": [{"podSelector": {}}]}]});
    apply(admin, &[object("networking.k8s.io/v1", "NetworkPolicy", "closed", spec)]);
    ann.fails(&["delete", "networkpolicy", "closed", "--namespace=default"], &["orbidden"]);
    eventually(TIMEOUT, "the policy", || {
        let output = try_shell(ann, "own", &format!("{fetch} || echo dropped"));
        if output.stdout == "dropped\n" { Ok(()) } else { Err(output.to_string()) }
    });
}

fn services_take_no_port_and_no_address_of_others(ann: &Kubectl) {
    let with = |more: Value| with_spec(service("more", json!([{"port": 80}])), more);
    refused(ann, &with(json!({"type": "NodePort"})), "exceeded quota");
    let load_balancer = json!({"type": "LoadBalancer", "allocateLoadBalancerNodePorts": false});
    refused(ann, &with(load_balancer), "does not allow host access");
    refused(ann, &with(json!({"externalIPs": ["192.0.2.1"]})), "does not allow host access");
}

fn large_objects_are_refused(ann: &Kubectl) {
    let ports: Vec<Value> = (1..=1001).map(|port| json!({"port": port})).collect();
    let policy = json!({"podSelector": {}, "ingress": [{"ports": ports}]});
    refused(ann, &object("networking.k8s.io/v1", "NetworkPolicy", "large", policy), "is invalid");
    let containers: Vec<Value> = (0..251).map(|n| json!({"name": format!("c{n}"), "image": "busybox:1"})).collect();
    refused(ann, &pod("large", json!({"containers": containers}), json!({})), "limit is 250");
}

fn the_role_admin_undoes_nothing_of_the_recipe_either(admin: &Kubectl, ann: &Kubectl) {
    let grant = "create rolebinding admin --namespace=shop --clusterrole=admin --serviceaccount=steersman-access:ann";
    admin.ok(&grant.split(' ').collect::<Vec<_>>());
    ann.wait_for_output(TIMEOUT, &["auth", "can-i", "create", "rolebindings"], &["yes"]);
    ann.fails(&["label", "namespace", "shop", "pod-security.kubernetes.io/enforce-"], &["orbidden"]);
    ann.fails(&["delete", "quota", "shop"], &["orbidden"]);
    ann.fails(&["create", "rolebinding", "all", "--clusterrole=cluster-admin", "--user=ann"], &["orbidden"]);
}

fn a_pod_takes_no_more_memory_than_its_limit(ann: &Kubectl) {
    let doubling = (1..=40).map(|n| json!({"name": format!("V{n}"), "value": format!("$(V{0})$(V{0})", n - 1)}));
    let doubling = pod("doubling", json!({}), json!({"env": doubling.collect::<Vec<_>>()}));
    apply(ann, &[hoarder(24, &json!({"limits": {"memory": "32Mi"}})), doubling]);
    let status = wait_for_status(ann, "hoarder", |status| status["phase"] == "Failed");
    let [first, second] = [0, 1].map(|at| &status["initContainerStatuses"][at]["state"]["terminated"]);
    has(&first["message"].to_string(), " 32768 ");
    assert_eq!((&first["reason"], &second["reason"]), (&json!("Completed"), &json!("OOMKilled")), "{status}");
    has(&waiting_message(ann, "doubling", "CreateContainerConfigError"), "variables or arguments exceed");
}

#[test]
#[ignore = "needs root"]
fn the_user_of_the_recipe_stays_within_every_boundary() {
    let image = catalog::busybox().docker_archive(&["busybox:1"]);
    let kubeconfig = tempfile::NamedTempFile::new().unwrap();
    Hosts::new("promises").on(0, || {
        let up = SteerUp::start_with(Options::with(&["--dashboard=off"]));
        load(binary(), &image, up.data().path());
        let admin = up.kubectl();
        let ann = follow_recipe(&admin, kubeconfig.path());
        start(&admin, &[server("victim", 0), service("victim", json!([{"port": 80}]))]);
        start(&ann, &[server("own", 0), service("own", json!([{"port": 80}]))]);
        assert_eq!(shell(&ann, "own", "cat /var/run/secrets/kubernetes.io/serviceaccount/namespace"), "shop");

        the_role_ends_at_the_namespace_and_undoes_nothing_of_the_recipe(&ann);
        grant_more(&admin);
        isolation::check_defaults(&ann);
        the_node_sends_nothing_to_the_loopback_for_a_pod(&admin, &ann);
        the_host_names_of_another_namespace_stay_with_it(&admin, &ann);
        a_policy_keeps_the_user_from_another_namespace(&admin, &ann);
        services_take_no_port_and_no_address_of_others(&ann);
        large_objects_are_refused(&ann);
        a_pod_takes_no_more_memory_than_its_limit(&ann);
        the_role_admin_undoes_nothing_of_the_recipe_either(&admin, &ann);

        ann.ok(&["create", "secret", "generic", "own", "--from-literal=key=private-to-ann"]);
        for text in ["private-to-ann", "cHJpdmF0ZS10by1hbm4="] {
            assert_eq!(files_containing(up.data().path(), text), Vec::<PathBuf>::new());
        }
    });
}
