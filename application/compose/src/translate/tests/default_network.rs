//! The policies that keep other projects out of a plain network.

use super::*;
use steersman_domain::network_policy::FALLBACK_POLICY;

#[test]
fn a_service_and_its_schedules_admit_their_project_without_new_labels() {
    let shop = objects(&web("x-steersman: {schedules: {tidy: {cron: '@daily', command: tidy}}}"));
    let policy = shop.get("NetworkPolicy", "service-web");
    assert_eq!(policy["metadata"]["annotations"][FALLBACK_POLICY], "true");
    assert_eq!(policy["spec"]["podSelector"]["matchExpressions"][0]["values"], json!(["web", "web-tidy"]));
    let project = json!({"podSelector": {"matchLabels": {PROJECT_LABEL: "shop"}}});
    assert_eq!(policy["spec"]["ingress"][0]["from"][0], project);
    assert_eq!(shop.template("web")["metadata"]["labels"], json!({PROJECT_LABEL: "shop", SERVICE_LABEL: "web"}));
}

#[test]
fn only_published_ports_are_open_to_other_projects() {
    let open = json!({"ports": [{"port": 80, "protocol": "TCP"}]});
    for (keys, expected) in [
        ("expose: ['80']", &Value::Null),
        ("network_mode: bridge", &Value::Null),
        ("ports: ['127.0.0.1:8080:80', '[::1]:8080:80']", &Value::Null),
        ("ports: ['127.0.0.1:8080:80', '8081:80']", &open),
        ("ports: ['192.0.2.1:8080:80']", &open),
        ("x-steersman: {host: shop.localhost, port: 80}", &open),
    ] {
        assert_eq!(&objects(&web(keys)).get("NetworkPolicy", "service-web")["spec"]["ingress"][1], expected, "{keys}");
    }
    assert!(objects(&web("network_mode: host")).objects.iter().all(|object| object.kind() != "NetworkPolicy"));
}
