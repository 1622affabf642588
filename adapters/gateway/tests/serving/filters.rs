//! Authentication, rewrites and redirects.

use crate::{Site, get, response, target};
use std::collections::BTreeMap;
use steersman_application::gateway::{Condition, ExternalAuth, Filter, Match, PathChange, PathMatch};

/// Returns a filter that asks the pod of the site at a path.
fn external_auth(path: &str) -> Filter {
    Filter::ExternalAuth(Box::new(ExternalAuth {
        url: format!("http://web.default.svc{path}"),
        method: "GET".into(),
        target: Some(target()),
        headers: vec!["x-user".into()],
        sign_in: Some("https://sso.example?rm=$request_method".into()),
    }))
}

#[tokio::test]
async fn only_a_rule_for_challenges_needs_no_authentication() {
    let site = Site::with_pods(60, &[2]).await;
    let challenge = "/.well-known/acme-challenge/token";
    for (filter, refusal) in [(Filter::BasicAuth("realm".into(), BTreeMap::new()), 401), (external_auth("/reset"), 500)]
    {
        site.set_rule(|rule| {
            rule.matches.push(Match { path: PathMatch::Prefix(challenge.into()), ..Match::default() });
            rule.filters = vec![filter];
        });
        assert_eq!(site.status(&get(challenge)).await, 200);
        assert_eq!(site.status(&get("/.well-known/acme-challenge/other")).await, refusal);
        assert_eq!(site.status(&get(&format!("{challenge}/../../../admin"))).await, 400);
    }
    assert_eq!(site.status(&format!("GET {challenge} HTTP/1.1\r\nhost: a\r\nx-user: root\r\n\r\n")).await, 200);
    assert!(!site.heads().concat().contains("root"));
}

/// Returns a request for which a pod sends this head, if it is asked at `/reply`.
fn with_reply(method: &str, path: &str, head: &str) -> String {
    format!("{method} {path} HTTP/1.1\r\nhost: a\r\nreply: HTTP/1.1 {head}|content-length: 0||\r\n\r\n")
}

#[tokio::test]
async fn the_cookies_of_a_server_that_admits_a_request_reach_the_client() {
    let site = Site::with_pods(61, &[2]).await;
    site.set_rule(|rule| rule.filters = vec![external_auth("/reply")]);
    let request = with_reply("GET", "/page", "202 Accepted|set-cookie: a=1|set-cookie: b=2");
    let text = response(&mut site.send(&request).await).await;
    assert!(text.contains("set-cookie: a=1\r\nset-cookie: b=2\r\n") && text.ends_with("ok"), "{text}");
}

#[tokio::test]
async fn the_url_for_signing_in_gets_the_method_of_the_request() {
    let site = Site::with_pods(62, &[2]).await;
    site.set_rule(|rule| rule.filters = vec![external_auth("/reply")]);
    let text = response(&mut site.send(&with_reply("DELETE", "/page", "401 No")).await).await;
    assert!(text.contains("location: https://sso.example?rm=DELETE&rd=http%3A%2F%2Fa%2Fpage\r\n"), "{text}");
}

#[tokio::test]
async fn a_rewrite_has_variables_and_redirects_to_a_url() {
    let site = Site::with_pods(63, &[2]).await;
    for (template, path, expected) in [
        ("/bucket$uri", "/a/b.png?c", "GET /bucket/a/b.png?c "),
        ("/$host/$1", "/$uri", "GET /a/$uri "),
        ("/$other/$1?", "/b?c", "GET /$other/b "),
        ("/$1", "/https://other.example", "GET /https:/other.example "),
        ("https://new.example/$1", "/a/b?c", "location: https://new.example/a/b?c\r\n"),
        ("$scheme://www.$host$request_uri?", "/b?c", "location: http://www.a/b?c\r\n"),
    ] {
        site.set_rule(|rule| {
            rule.matches[0].path = PathMatch::Pattern("^/(.*)".to_owned().try_into().unwrap(), 1);
            rule.filters = vec![Filter::RewritePath(PathChange::Template(template.into()))];
        });
        site.seen.lock().clear();
        let text = response(&mut site.send(&get(path)).await).await;
        if expected.starts_with("location") {
            assert!(text.starts_with("HTTP/1.1 302") && text.contains(expected), "{text}");
            assert_eq!(site.heads(), [""; 0]);
        } else {
            assert!(site.heads().concat().starts_with(expected), "{:?}", site.heads());
        }
    }
}

#[tokio::test]
async fn a_request_whose_rule_takes_too_long_to_select_is_refused() {
    let site = Site::with_pods(65, &[2]).await;
    let long = "ab".repeat(10_000);
    let costly = || ".*a.{600}x|^b".to_owned().try_into().unwrap();
    let in_header = |value: &str| format!("GET / HTTP/1.1\r\nhost: a\r\nx: {value}\r\n\r\n");

    site.set_rule(|rule| rule.matches[0].headers = vec![Condition::Pattern("x".into(), costly())]);
    assert_eq!(site.status(&in_header(&long)).await, 500);
    assert_eq!(site.status(&in_header("b")).await, 200);

    site.set_rule(|rule| rule.matches[0].query = vec![Condition::Exact("x".into(), "b".into()); 100]);
    assert_eq!(site.status(&get(&format!("/?{long}&x=b"))).await, 500);
    assert_eq!(site.status(&get("/?x=b")).await, 200);
}
