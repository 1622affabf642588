use super::*;
use crate::network::link::{describe, link_condition};
use crate::network::trial::{Outcome, Trial};
use serde_json::{Value, json};
use steersman_domain::dynamic::builtin::NETWORK_POLICY;
use steersman_domain::network_policy::FALLBACK_POLICY;
use steersman_domain::{Node, Object, Revision, Stored};

/// The nodes `a` and `b` route their containers, and `old` does not. Pods are named after their node.
struct Fixture(Snapshot);

impl Fixture {
    fn new() -> Self {
        let mut fixture = Fixture(Snapshot::default());
        fixture.put(Kind::Namespace, json!({"metadata": {"name": "d"}}));
        for (index, node) in ["a", "b", "old"].into_iter().enumerate() {
            let status = json!({
                "addresses": [{"type": "InternalIP", "address": format!("192.0.2.{index}")}],
                "conditions": [
                    {"type": "Ready", "status": "True"},
                    {"type": "PodNetwork", "status": if node == "old" { "False" } else { "True" }},
                ],
                "daemonEndpoints": {"kubeletEndpoint": {"Port": 6450}},
            });
            let spec = json!({"podCIDR": format!("10.216.{index}.0/24")});
            fixture.put(Kind::Node, json!({"metadata": {"name": node}, "spec": spec, "status": status}));
            for (runtime, network) in [("container", "10.216"), ("process", "127.96")] {
                let name = format!("{node}-{runtime}");
                let containers = json!([{"name": "c", "ports": [{"containerPort": 8080}]}]);
                let pod = json!({
                    "metadata": {"namespace": "d", "name": name, "labels": {"name": name}},
                    "spec": {"nodeName": node, "runtimeClassName": runtime, "containers": containers},
                    "status": {"podIP": format!("{network}.{index}.1")},
                });
                fixture.put(Kind::Pod, pod);
            }
        }
        fixture
    }

    fn store(&mut self, object: Object) {
        self.0.put(&Stored::new(object.key(), Revision(1), object));
    }

    fn put(&mut self, kind: Kind, value: Value) {
        self.store(Object::from_value(kind, value).unwrap());
    }

    fn policy(&mut self, spec: Value) {
        let metadata = json!({"namespace": "d", "name": "p"});
        let policy =
            json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": metadata, "spec": spec});
        self.store(NETWORK_POLICY.object(policy).unwrap());
    }

    fn endpoints(&mut self, ports: Value, conditions: [Value; 2]) {
        let metadata = json!({"namespace": "d", "name": "s", "labels": {"kubernetes.io/service-name": "s"}});
        let endpoint = |(index, conditions): (usize, Value)| {
            let node = ["a", "b"][index];
            json!({"addresses": [format!("10.216.{index}.1")], "nodeName": node, "conditions": conditions})
        };
        let endpoints: Vec<Value> = conditions.into_iter().enumerate().map(endpoint).collect();
        self.put(Kind::EndpointSlice, json!({"metadata": metadata, "ports": ports, "endpoints": endpoints}));
    }

    /// `s` is the Service.
    fn reasons(&self, from: &str, to: &str, port: u16) -> String {
        let to = Key::new(if to == "s" { Kind::Service } else { Kind::Pod }, "d", to);
        let connection = Connection { from: Key::new(Kind::Pod, "d", from), to, protocol: Protocol::Tcp, port };
        explain(&self.0, &connection).iter().map(|finding| finding.reason).collect::<Vec<_>>().join(" ")
    }
}

#[test]
fn addresses_of_pods_need_a_route() {
    let fixture = Fixture::new();
    for (from, to, expected) in [
        ("a-container", "b-container", "Allowed"),
        ("a-container", "old-container", "NoRoute"),
        ("old-container", "a-container", "NoRoute"),
        ("a-container", "a-process", "Allowed"),
        ("a-container", "b-process", "NoRoute"),
        ("a-container", "nobody", "NotFound"),
    ] {
        assert_eq!(fixture.reasons(from, to, 8080), expected, "{from} to {to}");
    }
    assert_eq!(fixture.reasons("a-container", "b-container", 80), "PortNotDeclared");
}

#[test]
fn pods_on_the_host_appear_as_their_node() {
    let mut fixture = Fixture::new();
    let from = json!([{"podSelector": {"matchLabels": {"name": "a-process"}}}, {"ipBlock": {"cidr": "10.216.1.0/32"}}]);
    fixture.policy(json!({"ingress": [{"from": from}]}));
    for (from, to, expected) in [
        ("a-container", "b-container", "IngressDenied"),
        ("a-process", "a-container", "Allowed"),
        ("a-process", "b-container", "IngressDenied"),
        ("b-process", "a-container", "Allowed"),
        ("a-container", "a-process", "IngressDenied"),
        ("old-container", "old-process", "Allowed"),
    ] {
        assert_eq!(fixture.reasons(from, to, 8080), expected, "{from} to {to}");
    }
    fixture.policy(json!({"policyTypes": ["Egress"]}));
    assert_eq!(fixture.reasons("a-container", "b-container", 8080), "EgressDenied");
    assert_eq!(fixture.reasons("a-process", "b-container", 8080), "Allowed");
}

#[test]
fn a_service_needs_the_port_and_a_usable_endpoint() {
    let mut fixture = Fixture::new();
    let service = |policy: &str| {
        let spec = json!({"ports": [{"port": 80}], "internalTrafficPolicy": policy});
        json!({"metadata": {"namespace": "d", "name": "s"}, "spec": spec})
    };
    assert_eq!(fixture.reasons("old-container", "s", 80), "NotFound");
    fixture.put(Kind::Service, service("Cluster"));
    assert_eq!(fixture.reasons("old-container", "s", 81), "PortMissing");
    assert_eq!(fixture.reasons("old-container", "s", 80), "NoEndpoints");
    let port = json!([{"port": 8080}]);
    let unready = json!({"ready": false, "serving": false});
    let draining = json!({"ready": false, "serving": true, "terminating": true});
    for (ports, conditions, expected) in [
        (json!([]), [json!({}), json!({})], "PortMissing"),
        (port.clone(), [unready.clone(), unready.clone()], "EndpointsNotReady"),
        (port.clone(), [unready, draining.clone()], "Allowed"),
        (port.clone(), [json!({}), draining], "Allowed"),
        (port, [json!({}), json!({})], "Allowed Allowed"),
    ] {
        fixture.endpoints(ports, conditions);
        assert_eq!(fixture.reasons("old-container", "s", 80), expected);
    }
    // Policies see the endpoint's port.
    let selector = json!({"matchLabels": {"name": "b-container"}});
    fixture.policy(json!({"podSelector": selector, "ingress": [{"ports": [{"port": 80}]}]}));
    assert_eq!(fixture.reasons("old-container", "s", 80), "Allowed IngressDenied");
    fixture.put(Kind::Service, service("Local"));
    assert_eq!(fixture.reasons("old-container", "s", 80), "NoLocalEndpoints");
    assert_eq!(fixture.reasons("a-process", "s", 80), "Allowed");
}

#[test]
fn the_dns_needs_no_endpoints_but_an_egress_rule() {
    let mut fixture = Fixture::new();
    let metadata = json!({"namespace": "kube-system", "name": "kube-dns"});
    fixture.put(Kind::Service, json!({"metadata": metadata, "spec": {"ports": [{"port": 53, "protocol": "UDP"}]}}));
    let from = Key::new(Kind::Pod, "d", "a-container");
    let to = Key::new(Kind::Service, "kube-system", "kube-dns");
    let connection = Connection { from, to, protocol: Protocol::Udp, port: 53 };
    for (peer, expected) in
        [(json!({"podSelector": {}}), "EgressDenied"), (json!({"namespaceSelector": {}}), "Allowed")]
    {
        fixture.policy(json!({"egress": [{"to": [peer]}]}));
        assert_eq!(explain(&fixture.0, &connection)[0].reason, expected);
    }
}

impl Fixture {
    /// Adds the Service `s`, whose port 80 leads to the containers of `a` and `b`.
    fn with_service() -> Self {
        let mut fixture = Fixture::new();
        let spec = json!({"clusterIP": "127.64.0.9", "ports": [{"port": 80}]});
        fixture.put(Kind::Service, json!({"metadata": {"namespace": "d", "name": "s"}, "spec": spec}));
        fixture.endpoints(json!([{"port": 8080}]), [json!({}), json!({})]);
        fixture
    }

    fn ways_to_service(&self, from: &str, protocol: Protocol) -> Reachability {
        let to = Key::new(Kind::Service, "d", "s");
        reachability_of(&self.0, &Connection { from: Key::new(Kind::Pod, "d", from), to, protocol, port: 80 })
    }

    /// Returns the paths to the Service from the gateways of all nodes.
    fn ways_of_gateways(&self) -> Reachability {
        let passage = Passage {
            hosts: (0..3).map(|index| [192, 0, 2, index].into()).collect(),
            port: 80,
            listeners: vec!["0.0.0.0:80".parse().unwrap(), "0.0.0.0:10080".parse().unwrap()],
            backends: [ServiceRef { namespace: "d".into(), name: "s".into(), port: 80 }].into(),
            ..Passage::default()
        };
        passage.reachability(&self.0)
    }
}

fn targets_of(reachability: &Reachability) -> Vec<String> {
    let target = |trial: Trial| match trial {
        Trial::FromContainer { to, .. } => to.to_string(),
        Trial::FromHost(to) => format!("host to {to}"),
        Trial::ToListener(addresses) => addresses[0].to_string(),
        Trial::FromGateway { pod, .. } => pod.to_string(),
        Trial::Visit(_) => unreachable!("only a release visits a site"),
    };
    reachability.trials().into_iter().flat_map(|(_, trials)| trials).map(target).collect()
}

#[test]
fn only_open_ways_are_tried_and_the_others_are_named() {
    let mut fixture = Fixture::with_service();
    let routed = fixture.ways_to_service("a-container", Protocol::Tcp);
    assert_eq!(targets_of(&routed), ["127.64.0.9:80", "10.216.0.1:8080", "10.216.1.1:8080"]);
    assert!(routed.untried.is_empty());
    let of_process = fixture.ways_to_service("a-process", Protocol::Tcp);
    assert_eq!((targets_of(&of_process), of_process.untried.len()), (vec!["host to 127.64.0.9:80".to_owned()], 2));
    assert!(fixture.ways_to_service("a-container", Protocol::Udp).trials().is_empty());
    fixture.policy(json!({"podSelector": {"matchLabels": {"name": "b-container"}}}));
    assert_eq!(targets_of(&fixture.ways_to_service("a-container", Protocol::Tcp)), ["10.216.0.1:8080"]);
}

#[test]
fn a_container_reaches_the_loopback_of_its_host_only_through_the_service() {
    let mut fixture = Fixture::with_service();
    let metadata = json!({"namespace": "d", "name": "host"});
    let spec = json!({"nodeName": "old", "hostNetwork": true});
    fixture.put(Kind::Pod, json!({"metadata": metadata, "spec": spec, "status": {"podIP": "127.0.0.1"}}));
    for (reference, name) in [(json!({"namespace": "d", "name": "host"}), "pod d/host"), (Value::Null, "127.0.0.1")] {
        let metadata = json!({"namespace": "d", "name": "s", "labels": {"kubernetes.io/service-name": "s"}});
        let endpoints = json!([{"addresses": ["127.0.0.1"], "targetRef": reference}]);
        fixture
            .put(Kind::EndpointSlice, json!({"metadata": metadata, "ports": [{"port": 81}], "endpoints": endpoints}));
        let reachability = fixture.ways_to_service("old-container", Protocol::Tcp);
        assert_eq!(targets_of(&reachability), ["127.64.0.9:80"]);
        assert!(
            reachability.untried[0].starts_with(&format!("the path from the Service to {name}:")),
            "{reachability:?}"
        );
    }
}

#[test]
fn outcomes_become_findings_and_a_silent_node_leaves_its_ways_untried() {
    let mut reachability = Fixture::with_service().ways_of_gateways();
    let connected = |address: &str| Outcome::Connected(address.parse().unwrap());
    reachability.record(
        "a",
        Ok(vec![connected("192.0.2.0:10080"), connected("10.216.0.1:8080"), Outcome::Failed("timed out".into())]),
    );
    reachability.record("b", Err("it is too old".into()));
    let tried: Vec<(bool, &str)> =
        reachability.tried.iter().map(|finding| (finding.works, finding.message.as_str())).collect();
    let failure = "the gateway of node a cannot connect to pod d/b-container on port 8080: timed out; the path goes through node b at 192.0.2.1:6450";
    let success = "the gateway of node a connects to its listener (192.0.2.0:10080), pod d/a-container on port 8080 \
        (10.216.0.1:8080)";
    assert_eq!(tried, [(false, failure), (true, success)]);
    let untried = [
        "port 80: something must forward it to 192.0.2.0:10080",
        "the paths from the gateway of node b: it is too old",
    ];
    assert_eq!(reachability.untried, untried);
}

#[test]
fn a_policy_closes_the_ways_from_the_gateways_of_other_hosts() {
    let mut fixture = Fixture::with_service();
    let selector = json!({"matchLabels": {"name": "b-container"}});
    for (from, closed) in [
        (json!([{"podSelector": {}}]), &["a", "old"][..]),
        (json!([{"ipBlock": {"cidr": "10.216.0.0/16"}}]), &["old"]),
        (json!([{"namespaceSelector": {}}]), &[]),
        (json!([]), &[]),
    ] {
        fixture.policy(json!({"podSelector": selector, "ingress": [{"from": from}]}));
        let reachability = fixture.ways_of_gateways();
        assert_eq!(reachability.derived.len(), closed.len(), "{from}");
        for (finding, node) in reachability.derived.iter().zip(closed) {
            let start = format!("no ingress rule of NetworkPolicy d/p allows the gateway of node {node} to reach");
            assert!(finding.message.starts_with(&start), "{finding:?}");
            assert!(finding.message.contains("steersman.io/gateway"), "{finding:?}");
        }
        assert_eq!(targets_of(&reachability).len(), 9 - closed.len());
    }
}

#[test]
fn an_endpoint_that_is_no_pod_is_not_tried_from_the_gateway() {
    let mut fixture = Fixture::with_service();
    let metadata = json!({"namespace": "d", "name": "s", "labels": {"kubernetes.io/service-name": "s"}});
    let pod = json!({"kind": "Pod", "namespace": "d", "name": "a-container"});
    let endpoints = json!([{"addresses": ["198.51.100.1"]}, {"addresses": ["198.51.100.2"], "targetRef": pod}]);
    fixture.put(Kind::EndpointSlice, json!({"metadata": metadata, "ports": [{"port": 22}], "endpoints": endpoints}));
    let reachability = fixture.ways_of_gateways();
    assert_eq!(targets_of(&reachability), ["192.0.2.0:80", "192.0.2.1:80", "192.0.2.2:80"]);
    assert_eq!(reachability.untried.len(), 2);
}

#[test]
fn a_link_that_is_down_stops_the_connections_to_its_node() {
    let mut fixture = Fixture::with_service();
    let mut node = Node::clone(fixture.0.get::<Node>("", "a").unwrap());
    node.status.conditions.push(link_condition(&[describe("b", "192.0.2.1:6450".parse().unwrap(), "timed out")]));
    fixture.store(Object::Node(node.into()));
    assert_eq!(fixture.reasons("a-container", "s", 80), "Allowed LinkDown");
    assert!(fixture.ways_of_gateways().derived[0].message.contains("no link to node b at 192.0.2.1:6450"));
}

#[test]
fn egress_rules_see_the_address_that_a_connection_reaches() {
    let mut fixture = Fixture::new();
    let metadata = json!({"namespace": "d", "name": "s", "labels": {"steersman.io/gateway": "true"}});
    fixture.put(Kind::Service, json!({"metadata": metadata, "spec": {"ports": [{"port": 80}]}}));
    let process = json!({"podSelector": {"matchLabels": {"name": "a-process"}}});
    let gateway = json!({"podSelector": {"matchLabels": {"steersman.io/gateway": "true"}}});
    for (peer, expected) in [(process, ["Allowed", "EgressDenied"]), (gateway, ["EgressDenied", "Allowed"])] {
        fixture.policy(json!({"policyTypes": ["Egress"], "egress": [{"to": [peer]}]}));
        assert_eq!(
            [fixture.reasons("a-container", "a-process", 8080), fixture.reasons("a-container", "s", 80)],
            expected
        );
    }
}

#[test]
fn a_denial_says_that_a_policy_is_too_large() {
    let mut fixture = Fixture::with_service();
    fixture.policy(json!({"ingress": vec![json!({}); 1001]}));
    let denial = fixture.ways_to_service("a-container", Protocol::Tcp).derived.remove(1);
    assert!(
        !denial.works && denial.message.contains("p is too large: the policy isolates its pods and allows no traffic")
    );
}

#[test]
fn a_fallback_policy_only_stops_containers_with_or_without_a_router() {
    let mut fixture = Fixture::with_service();
    let metadata = json!({"namespace": "d", "name": "p", "annotations": {FALLBACK_POLICY: "true"}});
    let policy = json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": metadata});
    fixture.store(NETWORK_POLICY.object(policy).unwrap());
    let way_to_b = |client| fixture.ways_to_service(client, Protocol::Tcp).derived.remove(1);
    for denial in ["a-container", "old-container"].map(way_to_b) {
        assert!(!denial.works && denial.message.contains("shared network"), "{denial:?}");
    }
    assert!(way_to_b("old-process").works && way_to_b("a-process").works);

    let mut neighbour = Pod::clone(fixture.0.get::<Pod>("d", "old-container").unwrap());
    neighbour.metadata.name = "old-neighbour".into();
    neighbour.status.pod_ip = "10.216.2.2".into();
    fixture.store(Object::Pod(neighbour.into()));
    assert_eq!(fixture.reasons("old-neighbour", "old-container", 8080), "IngressDenied");
}
