//! The settings of all gateways, and the other options beside entries.

use super::{World, annotated, ingress};
use crate::gateway::{ClusterSettings, Filter, Options, Source};
use serde_json::{Value, json};
use steersman_domain::Secret;

const SETTINGS: &str = "ConfigMap/kube-system/steersman-gateway";

impl World {
    pub(super) fn options(&self, name: &str) -> Options {
        let key = Source::parse(name).unwrap().entry_key();
        Options::decode(self.cluster.snapshot.get::<Secret>(&key.namespace, &key.name).unwrap()).unwrap()
    }

    fn put_settings(&mut self, data: Value) -> ClusterSettings {
        self.cluster.notes.clear();
        self.put(SETTINGS, json!({"data": data}));
        ClusterSettings::clone(&self.options(SETTINGS).cluster.unwrap())
    }
}

#[test]
fn the_settings_reach_the_hosts_as_an_entry_without_rules() {
    let mut world = World::new();
    let settings = world.put_settings(json!({
        "proxy-real-ip-cidr": "10.0.0.0/8, 192.0.2.1\n2001:db8::/32",
        "use-forwarded-headers": "true",
        "forwarded-for-header": "CF-Connecting-IP",
        "limit-req-status-code": "429",
    }));
    let trusts = |address: &str| settings.trusted_proxies.contains(address.parse().unwrap());
    assert_eq!(["10.1.2.3", "2001:db8::1", "192.0.2.2"].map(trusts), [true, true, false]);
    assert!(settings.uses_forwarded_headers && !settings.uses_proxy_protocol);
    assert_eq!(settings.forwarded_for_header, "cf-connecting-ip");
    assert_eq!([settings.rate_status, settings.in_flight_status], [429, 503]);
    assert_eq!(world.cluster.notes, [""; 0]);
    assert!(!world.has_service("kube-system", "steersman-ingress"));
    world.delete(SETTINGS);
    assert_eq!(world.entry(SETTINGS), None);
}

#[test]
fn a_key_without_an_effect_gets_an_event() {
    let mut world = World::new();
    for (key, value, reason) in [
        ("worker-processes", "4", "does not support it"),
        ("use-proxy-protocol", "yes", "must be true or false"),
        ("use-proxy-protocol", "true", "list the addresses of your proxies"),
        ("use-forwarded-headers", "true", "list the addresses of your proxies"),
        ("proxy-real-ip-cidr", "10.0.0.0/8", "needs use-forwarded-headers or"),
        ("proxy-real-ip-cidr", "10.0.0.0/8,cdn", r#""cdn" is not an IP address"#),
        ("forwarded-for-header", "X Real", "a header name"),
        ("compute-full-forwarded-for", "true", "needs use-forwarded-headers"),
        ("limit-conn-status-code", "200", "from 400 to 599"),
        ("default-ssl-certificate", "tls", "NAMESPACE/NAME"),
    ] {
        world.put_settings(json!({key: value}));
        let [note] = &world.cluster.notes[..] else { panic!("{key}: {:?}", world.cluster.notes) };
        assert!(note.starts_with(&format!("SettingIgnored the key {key} is")) && note.contains(reason), "{note}");
    }
}

#[test]
fn the_default_certificate_serves_the_names_without_one() {
    let mut world = World::new();
    let with_tls = |rule: &str, tls: Value| {
        let mut secure = ingress(&[rule]);
        secure["spec"]["tls"] = json!([tls]);
        secure
    };
    world.put_certificate("Secret/a/own", "own.x", json!({}));
    world.put("Ingress/a/own", with_tls("own.x/=web", json!({"secretName": "own"})));
    world.put("Ingress/a/any", with_tls("/=web", json!({"secretName": "own"})));
    world.put("Ingress/a/shop", with_tls("shop.x/=web", json!({"hosts": ["shop.x"]})));
    world.put("Ingress/a/far", with_tls("far.y/=web", json!({"hosts": ["far.y"]})));
    world.put("Ingress/a/plain", ingress(&["plain.x/=web"]));
    assert_eq!(world.reasons("Ingress/a/shop"), ["InvalidCertificate"]);

    world.put_settings(json!({"default-ssl-certificate": "b/wild"}));
    assert!(world.cluster.notes.contains(&"InvalidCertificate Secret b/wild does not exist".to_owned()));
    world.put_certificate("Secret/b/wild", "*.x", json!({}));
    let table = world.table();
    let is_default = |host| table.key_pair(host).unwrap().chain.ends_with("*.x");
    assert_eq!(["own.x", "shop.x", "plain.x", ""].map(is_default), [false, true, true, true]);
    assert_eq!(world.reasons("Ingress/a/shop"), [""; 0]);
    assert!(world.entry("Ingress/a/far").unwrap().problems[0].message.ends_with("is not valid for far.y"));
}

#[test]
fn rate_limits_leave_the_entry_as_earlier_releases_read_it() {
    let mut world = World::new();
    let limits = [("limit-rps", "2"), ("limit-connections", "3"), ("limit-whitelist", "10.0.0.0/8, ::1")];
    world.put("Ingress/a/x", annotated(ingress(&["x/=web"]), &limits));
    let entry = world.entry("Ingress/a/x").unwrap();
    assert_eq!((entry.filters, entry.problems), (vec![Filter::RequireTls(false)], vec![]));
    let limits = world.options("Ingress/a/x").rate_limits.unwrap();
    assert_eq!([limits.per_second, limits.per_minute, limits.burst_multiplier, limits.in_flight], [2, 0, 5, 3]);
    assert!(limits.exempt.contains("::1".parse().unwrap()));

    for name in ["limit-rps", "limit-rpm", "limit-connections"] {
        world.put("Ingress/a/x", annotated(ingress(&["x/=web"]), &[(name, "many")]));
        assert_eq!(world.reasons("Ingress/a/x"), ["RouteDisabled"], "{name}");
    }
    for name in ["limit-burst-multiplier", "limit-allowlist"] {
        world.put("Ingress/a/x", annotated(ingress(&["x/=web"]), &[(name, "many")]));
        assert_eq!(world.get(["x/"]), ["a/web"], "{name}");
        assert_eq!(world.reasons("Ingress/a/x"), ["AnnotationIgnored"], "{name}");
    }
}

#[test]
fn lists_of_clients_have_ipv6_ranges() {
    let mut world = World::new();
    let lists = [("allowlist-source-range", "10.0.0.1, 2001:db8::/32"), ("denylist-source-range", "2001:db8::9")];
    world.put("Ingress/a/x", annotated(ingress(&["x/=web"]), &lists));
    let options = world.options("Ingress/a/x");
    let lists = |address: &str| [true, false].map(|allows| options.lists_ipv6(allows, address.parse().unwrap()));
    assert_eq!(["2001:db8::1", "2001:db8::9", "::1"].map(lists), [[true, false], [true, true], [false, false]]);
    assert_eq!(world.get(["x/"]), ["a/web"]);
    assert_eq!(world.reasons("Ingress/a/x"), [""; 0]);
}
