//! What a project can reach: its own services, but not other projects, the host's loopback, or production from a
//! preview.

use super::project::Project;
use crate::{cluster, get_until, has};
use std::net::Ipv4Addr;
use steersman_tests::steer::free_port;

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
