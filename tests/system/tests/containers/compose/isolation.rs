//! What a project can reach: its own services, but not other projects, the host's loopback, or production from a
//! preview.

use super::project::Project;
use crate::{catalog, cluster, get_until, has};
use std::net::{Ipv4Addr, TcpListener};
use steersman_tests::netns::Hosts;
use steersman_tests::steer::{Options, SteerUp, free_port};

/// The keys of a service that responds with its host name on port 8000.
const SERVER: &str = "image: 'busybox:1', command: httpd -f -p 8000 -h /etc, stop_grace_period: 0s";

/// A pod that is not part of the Compose file.
const MANIFEST: &str = "
apiVersion: apps/v1
kind: Deployment
metadata: {name: tool}
spec:
  selector: {matchLabels: {app: tool}}
  template:
    metadata: {labels: {app: tool}}
    spec: {terminationGracePeriodSeconds: 0, containers: [{name: main, image: 'busybox:1', command: [sleep, '600']}]}
";

/// Returns a script that prints the name of the server at an address, or else `dropped` or `rejected`.
fn request(address: &str) -> String {
    format!("timeout 2 wget -qO- {address}/hostname; case $? in 0) ;; 143) echo dropped;; *) echo rejected;; esac")
}

#[track_caller]
fn response(project: &Project, namespace: &str, workload: &str, address: &str) -> String {
    let output = project.run(&format!("exec -n {namespace} {workload} -- sh -c"), &[&request(address)], "");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().trim_end().to_owned()
}

#[test]
#[ignore = "needs root"]
fn projects_and_previews_reach_only_what_is_open_to_them() {
    let (up, _) = cluster();
    let [private, public] = [free_port(), free_port()];
    let shop = format!(
        "name: shop
services:
  db: {{{SERVER}, hostname: db, ports: ['127.0.0.1:{private}:8000']}}
  web: {{{SERVER}, hostname: web, ports: ['{public}:8000']}}
"
    );
    let shop = Project::new(&up, &shop);
    shop.write("tool.yaml", MANIFEST);
    shop.ok("deploy --observe 0");
    let blog = format!(
        "name: blog
services:
  app: {{{SERVER}, environment: [DB=db.shop:8000, CACHE=host.steersman.internal:{private}]}}
  trusted: {{{SERVER}, extra_hosts: [gateway:host-gateway]}}
"
    );
    let blog = Project::new(&up, &blog);
    blog.ok("compose up -d --wait");

    get_until((Ipv4Addr::LOCALHOST, private).into(), "404 Not Found");
    shop.wait_in("web", &request("db:8000"), "db");
    assert_eq!(response(&shop, "shop", "deployment/tool", "db:8000"), "db");
    blog.wait_in("app", &request("web.shop:8000"), "web");
    blog.wait_in("trusted", &request(&format!("gateway:{private}")), "db");
    assert_eq!(response(&blog, "blog", "service/app", "db.shop:8000"), "dropped");
    assert_eq!(response(&blog, "blog", "service/app", &format!("host.steersman.internal:{private}")), "rejected");
    let explained = String::from_utf8(blog.run("why deployment/app -n blog", &[], "").stdout).unwrap();
    has(&explained, "declare the shared network");
    has(&explained, "host.steersman.internal:host-gateway");

    shop.ok("deploy --observe 0 --preview a");
    assert_eq!(response(&shop, "shop-preview-a", "deployment/tool", "db:8000"), "db");
    assert_eq!(response(&shop, "shop-preview-a", "deployment/tool", "web.shop:8000"), "dropped");
}

/// Checks a site's port, a one-off container and port 53 of the host. It needs a host of its own, for the gateway's
/// ports. `at_cluster_ip` is the result of a blocked request to a ClusterIP.
fn check_closed_ports(network: &str, at_cluster_ip: &str) {
    let up = SteerUp::start_with(Options::with(&["--dashboard=off", "--pod-network", network]));
    let k = up.kubectl();
    let shop = format!(
        "name: shop
services:
  site: {{{SERVER}, hostname: site, x-steersman: {{host: shop.localhost, port: 8000, check_path: /hostname}}}}
  web: {{{SERVER}, hostname: web, ports: ['8080:8000']}}
"
    );
    let shop = Project::new(&up, &shop);
    let archive = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&archive, catalog::busybox().docker_archive(&["busybox:1"])).unwrap();
    shop.ok(&format!("image load {} --data-dir {}", archive.path().display(), up.data().path().display()));
    shop.ok("deploy --observe 0");
    shop.ok("compose run -d --name task site");
    let blog = Project::new(&up, &format!("name: blog\nservices:\n  app: {{{SERVER}}}\n"));
    blog.ok("compose up -d --wait");
    let pod_of = |namespace: &str, name: &str| {
        let selector = format!("--selector=app.kubernetes.io/name={name}");
        k.json(&["get", "pods", "-n", namespace, &selector])["items"][0].take()
    };

    blog.wait_in("app", &request("web.shop:8000"), "web");
    let task = format!("{}:8000", pod_of("shop", "task")["status"]["podIP"].as_str().unwrap());
    for (address, blocked) in
        [("site.shop:8000", "dropped"), ("site-http.shop:8000", at_cluster_ip), (&task, "dropped")]
    {
        shop.wait_in("web", &request(address), "site");
        assert_eq!(response(&blog, "blog", "service/app", address), blocked, "{address}");
    }
    let client = pod_of("blog", "app")["metadata"]["name"].as_str().unwrap().to_owned();
    let why = format!("why pod/{client} -n blog --to service/site-http --to-namespace shop --port 8000");
    has(&String::from_utf8(blog.run(&why, &[], "").stdout).unwrap(), "unpublished ports are closed");

    let _not_a_resolver = TcpListener::bind("127.0.0.9:53").unwrap();
    assert_eq!(response(&blog, "blog", "service/app", "169.254.1.9:53"), "rejected");

    // Running pods follow a change of the policies, and a deploy leaves the one-off container's policy alone.
    k.ok(&["delete", "networkpolicy", "-n", "shop", "service-site"]);
    blog.wait_in("app", &request("site.shop:8000"), "site");
    shop.ok("deploy --observe 0");
    blog.wait_in("app", &request("site.shop:8000"), "dropped");
    k.ok(&["get", "networkpolicy", "-n", "shop", "service-task"]);
}

#[test]
#[ignore = "needs root"]
fn sites_and_one_off_containers_are_closed_to_other_projects() {
    Hosts::new("closed").on(0, || check_closed_ports("routed", "dropped"));
}

#[test]
#[ignore = "needs root"]
fn projects_are_separated_without_a_router() {
    Hosts::new("separate").on(0, || check_closed_ports("shim", "rejected"));
}
