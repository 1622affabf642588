use super::*;
use std::time::Duration;
use steersman_application::gateway::{Attachment, Match, PathMatch, Rule, Table};

/// A table and its sites, on a clock that the test moves.
struct World {
    table: Table<RouteState>,
    sites: Sites,
    now: Instant,
}

impl World {
    /// Starts with the Ingress of the namespace `shop`.
    fn with(urls: &[&str]) -> Self {
        let mut world = World { table: Table::default(), sites: Sites::default(), now: Instant::now() };
        world.apply("shop", urls);
        world
    }

    /// Gives the Ingress of a namespace a rule for each `HOST/PATH`, or deletes it if there is none.
    fn apply(&mut self, namespace: &str, urls: &[&str]) {
        let rule = |url: &&str| {
            let (host, path) = url.split_at(url.find('/').unwrap());
            let matches = vec![Match { path: PathMatch::Prefix(path.into()), ..Match::default() }];
            Rule { host: Some(host.into()), matches, ..Rule::default() }
        };
        let entry = Entry {
            source: Source { kind: "Ingress".into(), namespace: namespace.into(), name: "web".into() },
            attachments: vec![Attachment { listener: Listener::INGRESS.into(), hosts: Vec::new() }],
            rules: urls.iter().map(rule).collect(),
            ..Entry::default()
        };
        let old = self.table.routes().get(namespace).cloned();
        self.table.set(&namespace.into(), (!urls.is_empty()).then_some(entry));
        self.sites.replace(old.as_deref(), self.table.routes().get(namespace).map(Arc::as_ref), self.now);
    }

    fn hit(&self, host: &str) {
        self.table.routes()["shop"].data.matched_hosts.mark(host);
    }

    fn wait(&mut self, seconds: u64) {
        self.now += Duration::from_secs(seconds);
        self.sites.sweep(self.table.routes(), self.now);
    }

    /// Sends a request without a rule, and returns the reports.
    fn miss(&mut self, host: &str, path: &str) -> Vec<String> {
        let listener = Listener { id: Listener::INGRESS.into(), ..Listener::default() };
        self.sites.note_miss(&listener, host, Some(path), self.now);
        let line = |Report { route, host, reason, misses, .. }| {
            format!("{} {host} {} {} {}", route.namespace, reason.label(), misses.requests, misses.path)
        };
        self.sites.reports(self.now).into_iter().map(line).collect()
    }
}

#[test]
fn one_matched_request_clears_a_site_until_it_loses_a_rule() {
    let mut world = World::with(&["a.example/api"]);
    assert_eq!(world.miss("a.example", "/"), ["shop a.example unused 1 /"]);
    world.hit("a.example");
    world.wait(5);
    assert!(world.miss("a.example", "/.env").is_empty());
    world.apply("shop", &["a.example/api", "a.example/docs", "a.example/.well-known/acme-challenge/x"]);
    world.apply("shop", &["a.example/api", "a.example/docs"]);
    assert!(world.miss("a.example", "/.env").is_empty());

    world.apply("shop", &["a.example/apis"]);
    world.miss("a.example", "/api/add");
    assert_eq!(world.miss("a.example", "/api"), ["shop a.example broken 2 /api/add"]);
    world.hit("a.example");
    world.wait(5);
    assert_eq!(world.miss("a.example", "/api"), ["shop a.example edited 1 /api"]);
    world.wait(600);
    assert!(world.miss("a.example", "/api").is_empty());
}

#[test]
fn the_requests_of_another_host_of_the_route_do_not_count() {
    let mut world = World::with(&["a.example/", "b.example/apis"]);
    world.miss("b.example", "/api");
    world.hit("a.example");
    world.wait(5);
    assert_eq!(world.miss("b.example", "/api"), ["shop b.example unused 2 /api"]);
}

#[test]
fn a_host_that_was_in_use_is_missed_for_ten_minutes() {
    let mut world = World::with(&["a.example/", "idle.example/"]);
    world.hit("a.example");
    world.apply("shop", &[]);
    assert!(world.miss("idle.example", "/").is_empty());
    assert!(world.miss("unknown.example", "/").is_empty());
    world.wait(599);
    assert_eq!(world.miss("a.example", "/"), ["shop a.example lost 1 /"]);
    world.wait(1);
    assert!(world.sites.by_listener.is_empty());
}

#[test]
fn a_tenant_gets_no_path_of_another_one() {
    let mut world = World::with(&["a.example/"]);
    world.apply("any", &["/x", "*.example/x"]);
    world.hit("a.example");
    world.apply("shop", &[]);
    assert_eq!(world.miss("a.example", "/old"), ["shop a.example lost 1 /old"]);
    world.apply("blog", &["a.example/x"]);
    assert_eq!(world.miss("a.example", "/new"), ["blog a.example unused 1 /new"]);
}

#[test]
fn a_path_is_short_and_plain() {
    let reported = |path: &str| World::with(&["a/x"]).miss("a", path).remove(0);
    assert_eq!(reported("/`@all`\u{9b}<b>;session=1"), "shop a unused 1 /__all___b_");
    assert_eq!(reported("/hook/0123456789abcdef/push"), "shop a unused 1 /hook/…");
    assert_eq!(reported(&"/a".repeat(500)), format!("shop a unused 1 {}…", "/a".repeat(24)));
}
