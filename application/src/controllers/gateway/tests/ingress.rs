//! Ingresses.

mod counterparts;
mod options;

use super::{DAY, World};
use crate::client::{Part, Write};
use crate::gateway::{CONTROLLER, Filter, INGRESS_SERVICE, ISSUED_BY, ServiceRef};
use proptest::prelude::*;
use serde_json::{Value, json};
use steersman_domain::dynamic::Dynamic;

/// Returns an Ingress with rules `HOST/PATH=SERVICE`. A path that ends with `!` is exact.
pub(super) fn ingress(rules: &[&str]) -> Value {
    let rule = |rule: &&str| {
        let (url, service) = rule.split_once('=').unwrap();
        let (host, path) = url.split_at(url.find('/').unwrap());
        let kind = if path.ends_with('!') { "Exact" } else { "Prefix" };
        let backend = json!({"service": {"name": service, "port": {"name": "http"}}});
        json!({"host": host, "http": {"paths": [{"path": path.trim_end_matches('!'), "pathType": kind, "backend": backend}]}})
    };
    json!({"spec": {"rules": Value::from_iter(rules.iter().map(rule))}})
}

pub(super) fn annotated(mut ingress: Value, annotations: &[(&str, &str)]) -> Value {
    for (name, value) in annotations {
        let name = if name.contains('/') { (*name).to_owned() } else { format!("nginx.ingress.kubernetes.io/{name}") };
        ingress["metadata"]["annotations"][name] = json!(value);
    }
    ingress
}

impl World {
    pub(super) fn get<const N: usize>(&self, urls: [&str; N]) -> [String; N] {
        urls.map(|url| self.backend(&ServiceRef::of_ingresses(80), url))
    }
}

#[test]
fn hosts_and_paths_match_as_in_kubernetes() {
    let mut world = World::new();
    assert!(!world.has_service("kube-system", INGRESS_SERVICE));
    world.put(
        "Ingress/a/x",
        ingress(&["shop.x/cart/=web", "shop.x/cart!=other", "*.wild.x/=other", "shop.x/lost=absent"]),
    );
    let mut default = ingress(&[]);
    default["spec"]["defaultBackend"] = json!({"service": {"name": "web", "port": {"number": 80}}});
    world.put("Ingress/b/default", default);
    assert_eq!(world.get(["shop.x/cart", "shop.x/cart/", "shop.x//c%61rt/1"]), ["a/other", "a/web", "a/web"]);
    assert_eq!(world.get(["shop.x/carts", "shop.x/lost"]), ["404", "503"]);
    assert_eq!(world.get(["one.wild.x/", "one.two.wild.x/", "wild.x/"]), ["a/other", "b/web", "b/web"]);
    assert_eq!(world.cluster.notes, ["BackendNotFound service a/absent does not exist"]);
    world.put("Service/a/absent", json!({"spec": {"ports": [{"name": "http", "port": 81}]}}));
    assert_eq!(world.get(["shop.x/lost"]), ["a/absent"]);
    assert!(world.has_service("kube-system", INGRESS_SERVICE));
    world.delete("Ingress/a/x");
    world.delete("Ingress/b/default");
    assert_eq!(world.wait_for_timer(&format!("Service/kube-system/{INGRESS_SERVICE}")).as_secs(), 30);
    assert!(!world.has_service("kube-system", INGRESS_SERVICE) && world.table().routes().is_empty());
}

#[test]
fn the_ingresses_of_other_controllers_are_left_alone() {
    let mut world = World::new();
    for class in ["steersman", "nginx"] {
        let mut classed = ingress(&[&format!("{class}/=web")]);
        classed["spec"]["ingressClassName"] = class.into();
        world.put(&format!("Ingress/a/{class}"), classed);
    }
    world.put("Ingress/a/none", ingress(&["none/=web"]));
    let mut served_by_another = ingress(&["old/=web"]);
    served_by_another["status"] = json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.9"}]}});
    world.put("Ingress/a/old", served_by_another);
    let urls = ["steersman/", "nginx/", "none/", "old/"];
    assert_eq!(world.get(urls), ["a/web", "404", "a/web", "404"]);
    world.put("IngressClass//nginx", json!({"spec": {"controller": "k8s.io/ingress-nginx"}}));
    assert_eq!(world.get(urls), ["a/web", "404", "404", "404"]);
    assert_eq!(
        [world.status("Ingress/a/nginx"), world.status("Ingress/a/none")],
        [Value::Null, json!({"loadBalancer": {}})]
    );
    world.put("IngressClass//nginx", json!({"spec": {"controller": CONTROLLER}}));
    assert_eq!(world.get(urls), ["a/web", "a/web", "a/web", "404"]);
    let mut taken_over = ingress(&["none/=web"]);
    taken_over["status"] = json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.9"}]}});
    taken_over["metadata"] = json!({"managedFields": [{"manager": "traefik", "subresource": "status"}]});
    world.write("Ingress/a/none", taken_over.clone());
    let stored = world.cluster.snapshot.object(&World::key("Ingress/a/none")).and_then(Dynamic::of).unwrap();
    world.cluster.write(&Write::Update(stored.with_status(&taken_over["status"]), Part::Status)).unwrap();
    world.settle();
    assert_eq!((world.get(["none/"]), world.status("Ingress/a/none")), (["404".into()], taken_over["status"].take()));
}

#[test]
fn a_host_stays_with_the_namespace_that_has_used_it_first() {
    let mut world = World::new();
    world.put("Ingress/b/older", ingress(&["own.x/=web"]));
    world.put("Ingress/a/shop", ingress(&["shop.x/=web"]));
    world.put("Ingress/b/older", ingress(&["own.x/=web", "shop.x/login=web"]));
    assert_eq!(world.get(["shop.x/login", "own.x/"]), ["a/web", "b/web"]);
    assert_eq!(world.reasons("Ingress/b/older"), ["HostConflict"]);
    world.put("Ingress/a/shop", annotated(ingress(&["shop.x/=web"]), &[("steersman.io/share-hosts-with", "c, b")]));
    assert_eq!(world.get(["shop.x/login", "shop.x/"]), ["b/web", "a/web"]);
    world.put("Ingress/a/shop", ingress(&["shop.x/=web"]));
    assert_eq!(world.get(["shop.x/login"]), ["a/web"]);
    world.delete("Ingress/a/shop");
    assert_eq!((world.get(["shop.x/login"]), world.reasons("Ingress/b/older")), (["b/web".into()], vec![]));
}

#[test]
fn another_namespace_gets_nothing_by_wildcards_defaults_or_certificates() {
    let mut world = World::new();
    world.put("Ingress/a/all", ingress(&["*.wild.x/=web", "plain.x/=web"]));
    let mut greedy = ingress(&["login.wild.x/=web", "/only=web"]);
    greedy["spec"]["tls"] = json!([{"secretName": "tls"}, {"hosts": ["plain.x"], "secretName": "tls"}]);
    world.put_certificate("Secret/b/tls", "plain.x", json!({}));
    world.put("Ingress/b/greedy", greedy);
    let mut with_default = ingress(&["own.x/a=web"]);
    with_default["spec"]["defaultBackend"] = json!({"service": {"name": "other", "port": {"number": 80}}});
    world.put("Ingress/b/default", with_default);
    assert_eq!(world.reasons("Ingress/b/greedy"), ["HostConflict"; 2]);
    assert_eq!(world.get(["login.wild.x/", "own.x/b", "unknown.x/"]), ["a/web", "b/other", "404"]);
    let redirects = |host: &str| {
        let (found, _) = world.find(&ServiceRef::of_ingresses(80), &format!("{host}/only")).unwrap();
        world.table().asks_for_tls(host, &found)
    };
    assert_eq!(["plain.x", "unknown.x"].map(redirects), [false, true]);
}

#[test]
fn no_path_slips_past_a_pattern() {
    let mut world = World::new();
    world.put("Ingress/a/all", ingress(&["x/=other"]));
    world.put(
        "Ingress/a/some",
        annotated(ingress(&["x/admin(?!/public)=web", "x/files/.*$=web"]), &[("use-regex", "1")]),
    );
    assert_eq!(world.get(["x/admin/users", "x/files/a%0Ab", "x/"]), ["503", "a/web", "a/other"]);
    assert_eq!(world.reasons("Ingress/a/some"), ["InvalidPath"]);
}

#[test]
fn an_annotation_that_may_restrict_access_never_leaves_a_route_open() {
    let mut world = World::new();
    world.put("Ingress/a/all", ingress(&["x/=other"]));
    for (annotations, expected) in [
        (&[("configuration-snippet", "deny all;")][..], "503"),
        (&[("auth-tls-secret", "a/ca")], "503"),
        (&[("auth-type", "digest")], "503"),
        (&[("auth-type", "basic"), ("auth-secret", "absent")], "503"),
        (&[("auth-secret", "users")], "503"),
        (&[("auth-url", "http://absent.a.svc/check")], "503"),
        (&[("whitelist-source-range", "10.0.0.0/33")], "503"),
        (&[("traefik.ingress.kubernetes.io/router.middlewares", "a-auth")], "503"),
        (&[("traefik.ingress.kubernetes.io/router.entrypoints", "web,internal")], "503"),
        (&[("traefik.ingress.kubernetes.io/router.tls.options", "a-mtls@kubernetescrd")], "503"),
        (&[("auth-url", "http://other.a.svc/"), ("auth-snippet", "proxy_set_header X-Role admin;")], "503"),
        (&[("denylist-source-range", "10.0.0.1:80")], "503"),
        (&[("nginx.ingres.kubernetes.io/auth-type", "basic")], "503"),
        (&[("alb.ingress.kubernetes.io/scheme", "internal")], "503"),
        (&[("ingress.pomerium.io/policy", "[]")], "503"),
        (&[("haproxy.org/rate-limit-requests", "10")], "503"),
        (&[("limit-rps", "1/s")], "503"),
        (&[("backend-protocol", "AUTO_HTTP")], "a/web"),
        (&[("enable-global-auth", "true")], "503"),
        (&[("ssl-passthrough", "true")], "503"),
        (&[("proxy-ssl-verify", "on")], "503"),
        (&[("auth-cache-key", "$remote_user")], "a/web"),
        (&[("proxy-buffer-size", "8k")], "a/web"),
        (&[("proxy-body-size", "many")], "a/web"),
    ] {
        world.put("Ingress/a/admin", annotated(ingress(&["x/admin=web"]), annotations));
        let reason = if expected == "503" { "RouteDisabled" } else { "AnnotationIgnored" };
        assert_eq!(world.get(["x/admin", "x/"]), [expected, "a/other"], "{annotations:?}");
        assert_eq!(world.reasons("Ingress/a/admin"), [reason], "{annotations:?}");
    }
}

#[test]
fn a_canary_lends_only_its_backend() {
    let mut world = World::new();
    world.put("Ingress/a/new", annotated(ingress(&["x/=other"]), &[("canary", "true"), ("canary-weight", "10")]));
    assert_eq!(world.get(["x/"]), ["404"]);
    world.put("Ingress/a/old", annotated(ingress(&["x/=web"]), &[("allowlist-source-range", "10.0.0.1, ::1/128")]));
    let (main, canary) = world.find(&ServiceRef::of_ingresses(80), "x/page").unwrap();
    assert!(matches!(&main.route.entry.filters[1], Filter::Clients(true, ranges) if ranges.len() == 1));
    assert_eq!(canary.unwrap().rule().canary.as_ref().unwrap().share, [10, 100]);
}

#[test]
fn certificates_are_ordered_issued_and_renewed() {
    let mut world = World::new();
    let mut secure = ingress(&["shop.x/=web", "shop.localhost/=web", "localhost/=web"]);
    secure["spec"]["tls"] = json!([{"hosts": ["shop.x"], "secretName": "tls"}]);
    world.put("Ingress/b/bank", ingress(&["bank.x/=web"]));
    world.put("Ingress/a/x", secure);
    let ordered = |world: &World| {
        world.entry("Ingress/a/x").unwrap().orders.into_iter().flat_map(|it| it.hosts).collect::<Vec<_>>()
    };
    let chain = |world: &World, host| Some(world.table().certificate(host)?.pair.as_ref()?.chain.clone());
    assert_eq!(
        (ordered(&world), world.reasons("Ingress/a/x")),
        (vec!["shop.x".into()], vec!["InvalidCertificate".into()])
    );
    assert_eq!([chain(&world, "shop.x"), chain(&world, "localhost"), chain(&world, "bank.x")], [None, None, None]);
    let local = chain(&world, "shop.localhost").unwrap();

    world.put_certificate("Secret/a/tls", "bank.x", json!({ISSUED_BY: "directory"}));
    assert_eq!(ordered(&world), ["shop.x"], "never the host of another namespace");
    world.put_certificate("Secret/a/tls", "shop.x", json!({ISSUED_BY: "staging"}));
    assert_eq!(ordered(&world), ["shop.x"], "the authority has changed");
    assert!(chain(&world, "shop.x").is_some(), "the old certificate is served meanwhile");
    world.put_certificate("Secret/a/tls", "shop.x", json!({ISSUED_BY: "directory"}));
    assert_eq!((ordered(&world), world.reasons("Ingress/a/x")), (vec![], vec![]));
    assert!(world.wait_for_timer("Ingress/a/x") > 59 * DAY);
    assert_ne!(chain(&world, "shop.localhost").unwrap(), local);
    world.wait_for_timer("Ingress/a/x");
    assert_eq!((ordered(&world), world.reasons("Ingress/a/x")), (vec!["shop.x".into()], vec![]));
    world.wait_for_timer("Ingress/a/x");
    assert!(world.cluster.notes.last().unwrap().contains("has a certificate that expired at"));
    world.put_certificate("Secret/a/tls", "wrong.x", json!({}));
    assert_eq!(ordered(&world), [""; 0], "the Secret of a user is not replaced");
}

#[test]
fn a_host_gets_the_first_certificate_that_applies_to_it() {
    let mut world = World::new();
    let items = [("a", vec!["a.x"]), ("wild", vec!["*.x"]), ("b", vec!["b.x"]), ("all", vec![]), ("y", vec!["y"])];
    let mut secure = ingress(&["a.x/=web", "b.x/=web", "*.x/=web", "c.b.x/=web", "y/=web"]);
    secure["spec"]["tls"] = items.iter().map(|(name, hosts)| json!({"secretName": name, "hosts": hosts})).collect();
    for (name, _) in items {
        world.put_certificate(&format!("Secret/a/{name}"), name, json!({}));
    }
    world.put("Ingress/a/x", secure);
    let table = world.table();
    let secret = |host: &str| table.key_pair(host).unwrap().chain.split_once(' ').unwrap().1.to_owned();
    assert_eq!(["a.x", "b.x", "c.x", "c.b.x", "y"].map(secret), ["a", "wild", "wild", "all", "all"]);
}

#[test]
fn a_new_ingress_reconciles_no_other_of_its_namespace() {
    let mut world = World::new();
    let mut work = Vec::new();
    for number in 0..12 {
        world.put(&format!("Ingress/a/n{number}"), ingress(&[&format!("x/{number}=web")]));
        work.push(std::mem::take(&mut world.work));
    }
    assert_eq!(work[2], work[11]);
}

#[test]
fn the_backend_does_not_get_the_password() {
    let mut world = World::new();
    // The value is `ann:{SHA}`.
    world.put("Secret/a/users", json!({"data": {"auth": "YW5uOntTSEF9"}}));
    let basic = [("auth-type", "basic"), ("auth-secret", "users")];
    let external = [("auth-url", "http://other.a.svc/")];
    let replacing = [("auth-response-headers", "Authorization")];
    for (annotations, is_removed) in [
        (basic.to_vec(), true),
        (external.to_vec(), false),
        ([&basic[..], &external].concat(), true),
        ([&basic[..], &external, &replacing].concat(), false),
    ] {
        world.put("Ingress/a/x", annotated(ingress(&["x/=web"]), &annotations));
        let entry = world.entry("Ingress/a/x").unwrap();
        assert_eq!(entry.problems, []);
        let last = entry.filters.last().unwrap();
        let removes = matches!(last, Filter::RequestHeaders(changes) if changes.remove == ["authorization"]);
        assert_eq!(removes, is_removed, "{annotations:?}");
    }
}

#[test]
fn annotations_that_restrict_nothing_are_served() {
    let entry_points = "traefik.ingress.kubernetes.io/router.entrypoints";
    let mut world = World::new();
    for (name, value, needs_tls) in [
        (entry_points, "web", false),
        (entry_points, "web, websecure", false),
        (entry_points, "websecure", true),
        ("traefik.ingress.kubernetes.io/router.tls", "true", true),
        ("kubernetes.io/ingress.allow-http", "false", true),
        ("konghq.com/protocols", "https", true),
        ("konghq.com/protocols", "http,https", false),
        ("alb.ingress.kubernetes.io/scheme", "internet-facing", false),
        ("enable-global-auth", "false", false),
        ("ssl-passthrough", "false", false),
        ("proxy-ssl-verify", "off", false),
    ] {
        world.put("Ingress/a/x", annotated(ingress(&["x/=web"]), &[(name, value)]));
        let entry = world.entry("Ingress/a/x").unwrap();
        assert_eq!(entry.problems, [], "{name}: {value}");
        assert_eq!(entry.filters, [Filter::RequireTls(needs_tls)], "{name}: {value}");
    }
}

#[test]
fn the_path_of_a_challenge_is_no_pattern() {
    let mut world = World::new();
    let rules = ["x/.*=web", "x/.well-known/acme-challenge/a-1=other"];
    world.put("Ingress/a/x", annotated(ingress(&rules), &[("use-regex", "true")]));
    for (token, expected) in [("a-1", true), ("a-2", false)] {
        let url = format!("x/.well-known/acme-challenge/{token}");
        let (found, _) = world.find(&ServiceRef::of_ingresses(80), &url).unwrap();
        assert_eq!(found.matched().path.is_for_challenges(), expected, "{token}");
    }
}

#[test]
fn a_cookie_has_the_path_of_its_rule() {
    let mut world = World::new();
    let rules = ["x/=web", "x/api/=other", "x/one/!=other", "x/a;b=other"];
    for (annotation, expected) in [
        (("use-regex", "false"), ["/", "/api", "/one/", "/"]),
        (("use-regex", "true"), ["/", "/", "/one/", "/"]),
        (("session-cookie-path", "/all"), ["/all"; 4]),
    ] {
        world.put("Ingress/a/x", annotated(ingress(&rules), &[("affinity", "cookie"), annotation]));
        let rules = world.entry("Ingress/a/x").unwrap().rules;
        let attributes: Vec<String> = rules.into_iter().map(|rule| rule.cookie.unwrap().attributes).collect();
        assert_eq!(attributes, expected.map(|path| format!("; Path={path}; HttpOnly")));
    }
}

#[test]
fn an_unknown_variable_is_reported() {
    let mut world = World::new();
    let sign_in = "https://sso.x?rm=$request_method&id=$request_id";
    let annotations = [("auth-url", "http://other.a.svc/$host"), ("auth-signin", sign_in)];
    world.put("Ingress/a/x", annotated(ingress(&["x/=web"]), &annotations));
    assert_eq!(world.get(["x/"]), ["a/web"]);
    let [note] = &world.cluster.notes[..] else { panic!("{:?}", world.cluster.notes) };
    assert!(note.starts_with("AnnotationIgnored the variable $request_id in"), "{note}");
}

#[test]
fn a_rewrite_may_have_groups_and_known_variables() {
    let mut world = World::new();
    world.put("Ingress/a/x", annotated(ingress(&["x/(.*)=web"]), &[("rewrite-target", "/$host/$1")]));
    assert_eq!(world.reasons("Ingress/a/x"), [""; 0]);
    world.put("Ingress/a/x", annotated(ingress(&["x/(.*)=web"]), &[("rewrite-target", "/$namespace/$1")]));
    assert_eq!(world.reasons("Ingress/a/x"), ["AnnotationIgnored"]);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    /// `settle` checks the triggers. A table that has followed the changes equals a new one.
    #[test]
    fn the_order_of_changes_leaves_no_trace(changes in prop::collection::vec((0..4_usize, 0..7_usize), 1..12)) {
        const RULES: [&[&str]; 6] = [&["x/=web"], &["x/a=other", "y/=web"], &["y/a!=other"], &["*.y/=web"], &["/=other"], &["x/=other", "x/=web"]];
        let mut world = World::new();
        let mut followed = world.table();
        for (object, rules) in changes {
            let name = ["Ingress/a/1", "Ingress/a/2", "Ingress/b/1", "Ingress/b/2"][object];
            let start = world.cluster.log.len();
            match RULES.get(rules) {
                Some(rules) => world.put(name, ingress(rules)),
                None if world.entry(name).is_some() => world.delete(name),
                None => {}
            }
            for key in world.cluster.log[start..].iter().map(|change| change.key()).filter(|key| key.name.starts_with("gateway.")) {
                let secret = world.cluster.snapshot.get(&key.namespace, &key.name);
                followed.set(&key.name, secret.and_then(|secret| crate::gateway::Entry::decode(secret).ok()));
            }
            prop_assert_eq!(format!("{followed:?}"), format!("{:?}", world.table()));
            let owners = world.get(["x/", "x/a"]).map(|backend| backend[..1].to_owned());
            prop_assert!(owners != ["a", "b"] && owners != ["b", "a"], "two namespaces serve one host");
        }
    }
}
