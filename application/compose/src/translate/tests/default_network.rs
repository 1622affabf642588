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
        ("ports: ['8080:80']\n    x-steersman: {host: shop.localhost, port: 80}", &open),
    ] {
        assert_eq!(&objects(&web(keys)).get("NetworkPolicy", "service-web")["spec"]["ingress"][1], expected, "{keys}");
    }
    assert!(objects(&web("network_mode: host")).objects.iter().all(|object| object.kind() != "NetworkPolicy"));
}

#[test]
fn a_site_is_open_only_to_ingress_controllers_on_any_network() {
    let site = web("networks: [app]\n    x-steersman: {host: shop.localhost, port: 80}");
    for network in ["{}", "{name: shared}", "{internal: true}"] {
        let shop = objects(&format!("{site}networks: {{app: {network}}}\n"));
        let rules = shop.get("NetworkPolicy", "service-web")["spec"]["ingress"].as_array().unwrap().clone();
        assert!(rules.iter().all(|rule| rule["from"].is_array()), "{network}");
        let rule = rules.last().unwrap();
        assert_eq!(rule["ports"], json!([{"port": 80, "protocol": "TCP"}]));
        assert_eq!(rule["from"][0]["podSelector"]["matchExpressions"][0]["values"][1], "traefik");
    }
}

#[test]
fn a_service_on_internal_networks_publishes_only_on_the_loopback() {
    let networks = "networks: {front: {}, back: {internal: true}}\n";
    for (keys, is_published) in [
        ("ports: ['8080:80']\n    networks: [back]", false),
        ("ports: ['8080:80']\n    networks: [back]\n    scale: 2", false),
        ("ports: ['127.0.0.1:8080:80']\n    networks: [back]", true),
        ("ports: ['8080:80']\n    networks: [front, back]", true),
    ] {
        let shop = objects(&format!("{}{networks}", web(keys)));
        let has_port = shop.objects.iter().any(|object| object.manifest.to_string().contains(":8080"));
        assert_eq!((has_port, shop.warnings.is_empty()), (is_published, is_published), "{keys}");
    }
}

#[test]
fn schedules_and_one_off_containers_get_the_restrictions_of_their_service() {
    let schedule = "x-steersman: {schedules: {tidy: {cron: '@daily', command: tidy}}}";
    for (keys, networks, types) in [
        ("ports: ['8080:80']", "", json!(["Ingress"])),
        ("networks: [app]", "networks: {app: {internal: true}}\n", json!(["Egress"])),
        ("network_mode: none", "", json!(["Ingress", "Egress"])),
    ] {
        let shop = objects(&format!("{}{networks}", web(&format!("{keys}\n    {schedule}"))));
        let policy = shop.get("NetworkPolicy", "service-web");
        assert_eq!(policy["spec"]["podSelector"]["matchExpressions"][0]["values"], json!(["web", "web-tidy"]));

        let copy = one_off_policy(policy, "shop", "web-run-1");
        let labels = json!({PROJECT_LABEL: "shop", SERVICE_LABEL: "web-run-1"});
        assert_eq!(copy["spec"]["podSelector"], json!({"matchLabels": labels}));
        assert_eq!(copy["spec"]["policyTypes"], types);
        assert_eq!(copy["spec"]["egress"], policy["spec"]["egress"]);
        assert_eq!(copy["spec"]["ingress"][0], policy["spec"]["ingress"][0]);
        assert_eq!(copy["spec"]["ingress"][1], Value::Null);
        let [own, of_service] = [&copy["metadata"], &policy["metadata"]].map(|it| &it["annotations"][FALLBACK_POLICY]);
        assert_eq!(own, of_service);
    }
}
