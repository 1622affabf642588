//! The steps that `steer why` derives for a URL.

use super::World;
use super::ingress::{annotated, ingress};
use crate::client::Write;
use crate::network::trace::{Subject, trace};
use serde_json::json;
use steersman_domain::views::ingress::MAINTENANCE;
use steersman_domain::{Kind, Object};

/// Returns a world in which the Service `a/web` has a ready endpoint, and `a/other` has none.
fn with_endpoint() -> World {
    let mut world = World::new();
    let slice = json!({
        "metadata": {"namespace": "a", "name": "web", "labels": {"kubernetes.io/service-name": "web"}},
        "addressType": "IPv4",
        "ports": [{"name": "http", "port": 8080}],
        "endpoints": [{"addresses": ["192.0.2.1"], "conditions": {"ready": true}}],
    });
    world.cluster.write(&Write::Create(Object::from_value(Kind::EndpointSlice, slice).unwrap())).unwrap();
    world
}

/// Returns the reasons of the steps that fail behind the listener, which no node serves here.
fn failures(world: &World, is_secure: bool, host: &str, target: &str) -> Vec<String> {
    let port = if is_secure { 443 } else { 80 };
    let url = Subject::Url { is_secure, host: host.into(), port, target: target.into() };
    let steps = trace(&world.cluster.snapshot, &url).steps.into_iter();
    steps.filter(|step| !step.works && step.reason != "NoAddress").map(|step| step.reason).collect()
}

#[test]
fn a_problem_fails_only_the_urls_that_it_concerns() {
    let mut world = with_endpoint();
    let mut shop = ingress(&["shop.x/=web", "shop.x/lost=absent", "safe.x/=web"]);
    shop["spec"]["tls"] = json!([{"hosts": ["safe.x"], "secretName": "absent"}]);
    world.put("Ingress/a/shop", shop);
    assert_eq!(failures(&world, false, "shop.x", "/"), [""; 0]);
    assert_eq!(failures(&world, false, "shop.x", "/lost"), ["BackendNotFound"]);
    assert_eq!(failures(&world, true, "safe.x", "/"), ["NoCertificate", "InvalidCertificate"]);
}

#[test]
fn a_maintenance_page_fails_the_urls_of_its_ingress() {
    let mut world = with_endpoint();
    let mut shop = ingress(&["shop.x/=web"]);
    shop["metadata"]["annotations"][MAINTENANCE] = "true".into();
    world.put("Ingress/a/shop", shop);
    world.put("Ingress/a/blog", ingress(&["blog.x/=web"]));
    assert_eq!(failures(&world, false, "shop.x", "/"), ["Maintenance"]);
    assert_eq!(failures(&world, false, "blog.x", "/"), [""; 0]);
}

#[test]
fn a_canary_without_pods_fails_no_url() {
    let mut world = with_endpoint();
    world.put("Ingress/a/shop", ingress(&["shop.x/=web"]));
    world.put("Ingress/a/next", annotated(ingress(&["shop.x/=other"]), &[("canary", "true"), ("canary-weight", "50")]));
    assert_eq!(failures(&world, false, "shop.x", "/"), [""; 0]);
}

/// Returns a world in which the host `x` has many regular expressions, each with its number in place of `N`.
fn with_patterns(pattern: &str, count: usize) -> World {
    let mut world = with_endpoint();
    let paths = (0..count).map(|number| pattern.replace('N', &format!("{number:03}")));
    let rules: Vec<String> = paths.map(|path| format!("x{path}=web")).collect();
    let many = ingress(&Vec::from_iter(rules.iter().map(String::as_str)));
    world.put("Ingress/a/many", annotated(many, &[("rewrite-target", "/$2")]));
    world.put("Ingress/a/plain", ingress(&["y/=web"]));
    world
}

#[test]
#[cfg_attr(not(optimised), ignore = "slow")]
fn the_last_of_many_usual_patterns_serves_a_long_path() {
    let world = with_patterns("/api/v1/tenants/[^/]+/serviceN(/|$)(.*)", 999);
    let path = format!("/api/v1/tenants/0b2e4bf0-5c1d-4c57-9d0e-3a1f6c7d8e9f/service998/{}", "a".repeat(8000));
    assert_eq!(failures(&world, false, "x", &path), [""; 0]);
}

#[test]
fn costly_patterns_fail_only_the_requests_that_they_would_stall() {
    let world = with_patterns("/(.*)(a)(.{200})N", 20);
    let path = format!("/{}", "ab".repeat(400));
    assert_eq!(failures(&world, false, "x", &path), ["RulesTooCostly"]);
    assert_eq!(failures(&world, false, "x", &format!("/a{}019", "b".repeat(200))), [""; 0]);
    assert_eq!(failures(&world, false, "y", &path), [""; 0]);
}
