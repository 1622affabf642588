//! Sites that are protected with a password or an address allowlist.

use super::*;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use steersman_domain::views::ingress::{ALLOWLIST, AUTH_SECRET, AUTH_TYPE};

fn site(keys: &str) -> String {
    format!("services: {{web: {{image: web, x-steersman: {{host: shop.localhost, port: 80, {keys}}}}}}}")
}

#[test]
fn a_password_is_stored_as_a_stable_hash() {
    let compose =
        site("username: team, password: 'open sesame', allow_from: ['192.0.2.0/24, 2001:db8::/32', 10.0.0.1]");
    let translation = objects(&compose);
    let annotations = &translation.get("Ingress", "web")["metadata"]["annotations"];
    assert_eq!([&annotations[AUTH_TYPE], &annotations[AUTH_SECRET]], ["basic", "web-auth"]);
    assert_eq!(annotations[ALLOWLIST], "192.0.2.0/24,2001:db8::/32,10.0.0.1");

    let secret = translation.get("Secret", "web-auth");
    let file = String::from_utf8(STANDARD.decode(secret["data"]["auth"].as_str().unwrap()).unwrap()).unwrap();
    let hash = file.trim_end().strip_prefix("team:").unwrap();
    assert!(bcrypt::verify("open sesame", hash).unwrap() && !bcrypt::verify("open", hash).unwrap());
    assert_eq!(objects(&compose).get("Secret", "web-auth"), secret);
}

#[test]
fn protection_that_would_not_work_is_refused() {
    let long = format!("username: team, password: {}", "x".repeat(72));
    for (keys, expected) in [
        ("password: sesame", "must be set together"),
        ("username: team", "must be set together"),
        ("username: team, password: ''", "password is empty"),
        ("password: null", "has no value"),
        ("allow_from: null", "has no value"),
        ("username: 'a:b', password: sesame", "username must not"),
        (&long, "longer than 71 bytes"),
        ("allow_from: []", "between 1 and"),
        ("allow_from: ''", "is not an IP address"),
        ("allow_from: 192.0.2.0/33", "is not an IP address"),
        ("allow_from: office.example.com", "is not an IP address"),
    ] {
        let message = translated(&site(keys), &[], &Options::default()).unwrap_err().to_string();
        assert!(message.contains(expected) && !message.contains("sesame"), "{keys}: {message}");
    }
}
