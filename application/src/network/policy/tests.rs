//! The semantics of policies, through the controller and its slices.

use super::*;
use crate::client::{DeleteOptions, Part, Write};
use crate::controllers::Reconciler;
use crate::controllers::network_policy::PolicyPeers;
use crate::controllers::testing::TestCluster;
use serde_json::{Value, json};
use std::net::Ipv4Addr;
use std::sync::Arc;
use steersman_domain::network_policy::{DENIED_NAMESPACE, End, FALLBACK_POLICY, allows};
use steersman_domain::ports::Change;
use steersman_domain::{Key, Kind, PodPhase, Resource as _};

/// A cluster with the controller, and a node that watches it.
#[derive(Default)]
struct Fixture {
    cluster: TestCluster,
    controller: PolicyPeers,
    node: Policies,
    seen: usize,
}

impl Fixture {
    /// Has the namespaces `a` and `b`, each with the pods `web` and `db`.
    fn new() -> Self {
        let mut fixture = Fixture::default();
        for (namespace, third) in [("a", 0), ("b", 1)] {
            fixture.label_namespace(namespace, namespace);
            fixture.pod(namespace, "web", &format!("10.216.{third}.1"), 8080 + third);
            fixture.pod(namespace, "db", &format!("10.216.{third}.2"), 5432);
        }
        fixture
    }

    fn put(&mut self, object: Object) {
        let exists = self.cluster.snapshot.object(&object.key()).is_some();
        self.cluster.write(&if exists { Write::Update(object, Part::Main) } else { Write::Create(object) }).unwrap();
    }

    fn delete(&mut self, key: Key) {
        self.cluster.write(&Write::Delete(key, DeleteOptions::default())).unwrap();
    }

    fn label_namespace(&mut self, name: &str, team: &str) {
        let namespace =
            json!({"metadata": {"name": name, "labels": {"team": team, "kubernetes.io/metadata.name": name}}});
        self.put(Object::from_value(Kind::Namespace, namespace).unwrap());
    }

    fn pod(&mut self, namespace: &str, name: &str, ip: &str, port: i32) {
        let pod = json!({
            "metadata": {"namespace": namespace, "name": name, "labels": {"app": name}},
            "spec": {"containers": [{"name": "c", "ports": [{"name": "main", "containerPort": port}]}]},
            "status": {"podIP": ip},
        });
        self.put(Object::from_value(Kind::Pod, pod).unwrap());
    }

    fn get(&self, path: &str) -> Option<Pod> {
        let (namespace, name) = path.split_once('/')?;
        self.cluster.snapshot.get::<Pod>(namespace, name).map(|pod| Pod::clone(pod))
    }

    fn edit(&mut self, path: &str, part: Part, change: impl FnOnce(&mut Pod)) {
        let mut pod = self.get(path).unwrap();
        change(&mut pod);
        self.cluster.write(&Write::Update(Object::Pod(Arc::new(pod)), part)).unwrap();
    }

    /// Writes a policy in `a`, which selects `db` unless it has a selector.
    fn policy(&mut self, name: &str, spec: Value) -> Object {
        self.annotated_policy(name, &json!({}), spec)
    }

    fn annotated_policy(&mut self, name: &str, annotations: &Value, mut spec: Value) -> Object {
        if spec["podSelector"].is_null() {
            spec["podSelector"] = app("db");
        }
        let metadata = json!({"namespace": "a", "name": name, "annotations": annotations});
        let policy =
            json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": metadata, "spec": spec});
        let policy = NETWORK_POLICY.object(policy).unwrap();
        self.put(policy.clone());
        policy
    }

    /// Delivers all changes. Returns the number of reconciliations.
    fn settle(&mut self) -> usize {
        let mut count = 0;
        while self.seen < self.cluster.log.len() {
            let mut keys = std::collections::BTreeSet::new();
            for change in &self.cluster.log[self.seen..] {
                match change {
                    Change::Put { after, .. } => self.node.apply(&after.object, true),
                    Change::Delete { last, .. } => self.node.apply(&last.object, false),
                };
                keys.extend(self.controller.triggers(change, &self.cluster.snapshot));
            }
            self.seen = self.cluster.log.len();
            count += keys.len();
            for key in keys {
                self.cluster.reconcile(&mut self.controller, &key);
            }
        }
        assert_eq!(self.cluster.round(&mut [Box::new(PolicyPeers::default())]), 0, "a trigger is missing");
        count
    }

    /// The ends are pods, as `namespace/name`, or addresses.
    fn allows(&mut self, from: &str, to: &str, port: Option<(Protocol, u16)>) -> bool {
        self.settle();
        let [from, to] = [from, to].map(|end| match self.get(end) {
            Some(pod) => (pod.status.pod_ip.parse().unwrap(), self.node.isolation(&pod)),
            None => (end.parse().unwrap(), Isolation::default()),
        });
        allows(End { address: from.0, isolation: Some(&from.1) }, End { address: to.0, isolation: Some(&to.1) }, port)
    }

    fn tcp(&mut self, from: &str, to: &str, port: u16) -> bool {
        self.allows(from, to, Some((Protocol::Tcp, port)))
    }

    fn clients_of_db(&mut self) -> Vec<&'static str> {
        ["a/web", "b/web", "b/db", "192.0.2.1"].into_iter().filter(|client| self.tcp(client, "a/db", 5432)).collect()
    }

    fn slice_sizes(&self) -> Vec<usize> {
        self.cluster.all::<EndpointSlice>().iter().map(|slice| slice.endpoints.len()).collect()
    }
}

fn app(name: &str) -> Value {
    json!({"matchLabels": {"app": name}})
}

#[test]
fn peers_select_by_pod_namespace_and_address() {
    let team_b = json!({"matchLabels": {"team": "b"}});
    let not_web = json!({"matchExpressions": [{"key": "app", "operator": "NotIn", "values": ["web"]}]});
    let cases: [(Value, &[&str]); 9] = [
        (json!([]), &["a/web", "b/web", "b/db", "192.0.2.1"]),
        (json!([{"podSelector": {}}]), &["a/web"]),
        (json!([{"namespaceSelector": {}}]), &["a/web", "b/web", "b/db"]),
        (json!([{"namespaceSelector": team_b, "podSelector": app("web")}]), &["b/web"]),
        (json!([{"namespaceSelector": team_b}, {"podSelector": app("web")}]), &["a/web", "b/web", "b/db"]),
        (json!([{"namespaceSelector": {}, "podSelector": not_web}]), &["b/db"]),
        (
            json!([{"ipBlock": {"cidr": "0.0.0.0/0", "except": ["0.0.0.0/8", "10.216.1.2/32", "192.0.0.0/2"]}}]),
            &["a/web", "b/web"],
        ),
        (
            json!([{"ipBlock": {"cidr": "10.216.0.0/16", "except": ["10.216.1.0/24"]}}, {"ipBlock": {"cidr": "10.216.1.2/32"}}]),
            &["a/web", "b/db"],
        ),
        (json!([{"ipBlock": {"cidr": "::/0"}}]), &[]),
    ];
    let mut fixture = Fixture::new();
    for (from, expected) in cases {
        fixture.policy("p", json!({"ingress": [{"from": from}]}));
        assert_eq!(fixture.clients_of_db(), expected, "{from}");
    }
    assert!(fixture.slice_sizes().is_empty(), "the slices of earlier rules are deleted");
}

#[test]
fn policy_types_decide_which_directions_are_isolated() {
    let mut fixture = Fixture::new();
    for (spec, expected) in [
        (json!({}), [false, true]),
        (json!({"egress": []}), [false, true]),
        (json!({"egress": [{"ports": [{"port": 53}]}]}), [false, false]),
        (json!({"policyTypes": ["Egress"], "ingress": []}), [true, false]),
        (json!({"policyTypes": ["Ingress"], "ingress": [{}], "egress": [{"ports": [{"port": 53}]}]}), [true, true]),
    ] {
        fixture.policy("p", spec.clone());
        assert_eq!([fixture.tcp("a/web", "a/db", 80), fixture.tcp("a/db", "a/web", 80)], expected, "{spec}");
        assert!(fixture.tcp("b/web", "b/db", 80), "other namespaces are not selected");
    }
}

#[test]
fn policies_add_up_and_end_with_their_deletion() {
    let mut fixture = Fixture::new();
    let deny = fixture.policy("deny", json!({"podSelector": {}}));
    let allow = fixture.policy("allow", json!({"ingress": [{"from": [{"podSelector": app("web")}]}]}));
    assert_eq!(fixture.clients_of_db(), ["a/web"]);
    let mut db = fixture.get("a/db").unwrap();
    assert_eq!(fixture.node.selecting(&db), ["allow", "deny"]);
    db.spec = serde_json::from_str(r#"{"hostNetwork": true}"#).unwrap();
    assert_eq!((fixture.node.selecting(&db), fixture.node.isolation(&db)), Default::default());
    fixture.delete(allow.key());
    assert!(fixture.clients_of_db().is_empty());
    fixture.delete(deny.key());
    assert_eq!(fixture.clients_of_db().len(), 4);
    assert!(fixture.node.policies.is_empty() && fixture.node.slices.is_empty() && fixture.node.peers.is_empty());
}

#[test]
fn ingress_ports_are_numbers_ranges_protocols_and_names() {
    let mut fixture = Fixture::new();
    let ports = json!([{"port": 80}, {"port": 90, "endPort": 92}, {"protocol": "UDP"}, {"port": "main"}]);
    fixture.policy("p", json!({"ingress": [{"ports": ports}]}));
    let open = [79, 80, 81, 90, 92, 93, 5432, 8080].into_iter().filter(|port| fixture.tcp("a/web", "a/db", *port));
    assert_eq!(open.collect::<Vec<_>>(), [80, 90, 92, 5432]);
    assert!(fixture.allows("a/web", "a/db", Some((Protocol::Udp, 7))) && !fixture.allows("a/web", "a/db", None));
    fixture.policy("p", json!({"ingress": [{"ports": [{"port": "other"}, {"port": "main", "protocol": "UDP"}]}]}));
    assert!(fixture.clients_of_db().is_empty() && !fixture.allows("a/web", "a/db", Some((Protocol::Udp, 5432))));
}

#[test]
fn named_egress_ports_are_those_of_each_destination() {
    let mut fixture = Fixture::new();
    let targets =
        [("a/web", 8080), ("a/web", 8081), ("b/web", 8081), ("b/db", 5432), ("192.0.2.1", 5432), ("b/web", 53)];
    for (to, expected) in [
        (json!([]), [true, false, true, true, false, true]),
        (json!([{"namespaceSelector": {}, "podSelector": app("web")}]), [true, false, true, false, false, true]),
        (json!([{"ipBlock": {"cidr": "10.216.0.0/24"}}]), [true, false, false, false, false, false]),
    ] {
        fixture.policy("p", json!({"egress": [{"to": to, "ports": [{"port": "main"}, {"port": 53}]}]}));
        assert_eq!(targets.map(|(target, port)| fixture.tcp("a/db", target, port)), expected, "{to}");
    }
}

#[test]
fn peers_follow_labels_and_the_life_of_pods() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.settle(), 0, "no work without policies");
    let peer = json!({"namespaceSelector": {"matchLabels": {"team": "a"}}, "podSelector": app("web")});
    fixture.policy("p", json!({"ingress": [{"from": [peer]}]}));
    assert_eq!(fixture.clients_of_db(), ["a/web"]);
    fixture.pod("b", "other", "10.216.1.3", 80);
    fixture.edit("a/web", Part::Status, |pod| pod.status.phase = PodPhase::Running);
    assert_eq!(fixture.settle(), 0, "no query is affected");
    fixture.label_namespace("b", "a");
    assert_eq!(fixture.clients_of_db(), ["a/web", "b/web"]);
    fixture.edit("b/db", Part::Main, |pod| drop(pod.metadata.labels.insert("app", "web".into())));
    fixture.edit("a/web", Part::Status, |pod| pod.status.phase = PodPhase::Succeeded);
    assert_eq!(fixture.clients_of_db(), ["b/web", "b/db"]);
    fixture.delete(fixture.cluster.all::<EndpointSlice>()[0].key());
    assert_eq!(fixture.clients_of_db(), ["b/web", "b/db"], "a deleted slice is restored");
}

#[test]
fn an_edited_policy_allows_nothing_until_its_own_slice_arrives() {
    let mut fixture = Fixture::new();
    fixture.policy("p", json!({"ingress": [{"from": [{"namespaceSelector": {}}]}]}));
    fixture.settle();
    let old = fixture.cluster.all::<EndpointSlice>()[0].clone();
    let edited = fixture.policy("p", json!({"ingress": [{"from": [{"podSelector": app("web")}]}]}));
    assert_eq!(fixture.node.apply(&edited, true).as_deref(), Some("a"));
    assert_eq!(fixture.node.isolation(&fixture.get("a/db").unwrap()).ingress, Some(Vec::new()));
    // A copy in a namespace that users can write to is ignored.
    let mut copy = EndpointSlice::clone(&old);
    copy.metadata.namespace = "a".into();
    assert_eq!(fixture.node.apply(&Object::EndpointSlice(Arc::new(copy)), true), None);
    assert_eq!(fixture.node.apply(&Object::EndpointSlice(old), false).as_deref(), Some("a"));
}

#[test]
fn the_hash_of_a_query_is_the_same_in_every_release() {
    let query = Query::new(&"a".into(), &json!({"podSelector": app("web")}), Some((Protocol::Tcp, "main".into())));
    assert_eq!(query.unwrap().id, "3716980f2de5f129c9ad3477c89e3b824485a3f0");
}

#[test]
fn large_sets_are_split_and_addresses_stay_in_their_slice() {
    let mut fixture = Fixture::new();
    for index in 0..1100 {
        fixture.pod("a", &format!("p{index}"), &Ipv4Addr::from(0x0ad9_0000 + index).to_string(), 80);
    }
    fixture.policy("p", json!({"ingress": [{"from": [{"podSelector": {}}]}]}));
    assert!(fixture.tcp("a/p0", "a/db", 80) && fixture.tcp("a/p1099", "a/db", 80));
    assert_eq!(fixture.slice_sizes(), [1000, 102]);
    fixture.delete(Key::new(Kind::Pod, "a", "p0"));
    assert!(!fixture.tcp("10.217.0.0", "a/db", 80));
    assert_eq!(fixture.slice_sizes(), [999, 102]);
}

/// Returns different peers that all select every pod of their namespace.
fn many_peers(count: usize) -> Vec<Value> {
    let expression = |index| json!({"key": format!("k{index}"), "operator": "DoesNotExist"});
    (0..count).map(|index| json!({"podSelector": {"matchExpressions": [expression(index)]}})).collect()
}

fn many_ports(count: usize) -> Vec<Value> {
    (5432..).take(count).map(|port| json!({"port": port})).collect()
}

#[test]
fn the_peers_of_a_rule_share_its_ports() {
    let mut fixture = Fixture::new();
    let mut from = many_peers(20);
    from.push(json!({"namespaceSelector": {}, "podSelector": app("db")}));
    fixture.policy("p", json!({"ingress": [{"from": from, "ports": many_ports(1000)}]}));
    assert_eq!(fixture.clients_of_db(), ["a/web", "b/db"]);
    let rules = fixture.node.isolation(&fixture.get("a/db").unwrap()).ingress.unwrap();
    assert_eq!(rules.iter().flat_map(|rule| &rule.ports).map(Vec::len).collect::<Vec<_>>(), [1000]);
}

#[test]
fn limits_count_what_a_policy_expands_to() {
    let named: Vec<Value> = (0..30).map(|index| json!({"port": format!("p{index}")})).collect();
    let expression = json!({"key": "k", "operator": "In", "values": vec!["v".repeat(47); 400]});
    let long = json!([{"podSelector": {"matchExpressions": [expression]}}]);
    for (spec, expected) in [
        (json!({"ingress": [{"from": many_peers(500), "ports": many_ports(1000)}]}), None),
        (json!({"ingress": [{"ports": many_ports(1000)}], "egress": [{}]}), Some(TooLarge::Ports(1001))),
        (json!({"ingress": [{"from": many_peers(501)}]}), Some(TooLarge::Selectors(501))),
        (json!({"ingress": [{"from": many_peers(20), "ports": named}]}), None),
        (json!({"egress": [{"to": many_peers(20), "ports": named}]}), Some(TooLarge::Selectors(20 * 31 + 30))),
        (json!({"egress": [{"to": long, "ports": named}]}), Some(TooLarge::Selectors(21 * 31 + 30))),
    ] {
        assert_eq!(TooLarge::of(&Fixture::new().policy("p", spec)), expected);
    }
}

#[test]
fn a_stored_policy_that_is_too_large_isolates_and_allows_nothing() {
    let mut fixture = Fixture::new();
    let ingress = json!([{"from": many_peers(600), "ports": many_ports(4000)}]);
    let large = fixture.policy("large", json!({"ingress": ingress, "egress": [{}]}));
    assert!(fixture.clients_of_db().is_empty() && !fixture.tcp("a/db", "a/web", 80));
    assert!(fixture.slice_sizes().is_empty());
    assert!(fixture.tcp("a/web", "b/web", 80), "it selects no other pods");
    let namespace = Key::new(Kind::Namespace, "", "a");
    let notes = fixture.controller.reconcile(&fixture.cluster.snapshot, &namespace, fixture.cluster.now()).notes;
    assert_eq!(Vec::from_iter(notes.iter().map(|it| (&it.about, it.reason))), [(&large.key(), "PolicyTooLarge")]);
    fixture.policy("small", json!({"ingress": [{"from": [{"podSelector": app("web")}]}]}));
    assert_eq!(fixture.clients_of_db(), ["a/web"], "other policies still apply");
    fixture.delete(large.key());
    assert!(fixture.tcp("a/db", "a/web", 80));
}

#[test]
fn egress_rules_select_the_dns_as_a_pod_in_kube_system() {
    let system = json!({"matchLabels": {"kubernetes.io/metadata.name": "kube-system"}});
    let dns = json!({"namespaceSelector": system, "podSelector": {"matchLabels": {"k8s-app": "kube-dns"}}});
    let without_team = json!({"matchExpressions": [{"key": "team", "operator": "DoesNotExist"}]});
    let named = json!([{"port": "dns", "protocol": "UDP"}]);
    let mut fixture = Fixture::new();
    let address = CLUSTER_DNS.ip().to_string();
    for (rule, expected) in [
        (json!({"to": [{"namespaceSelector": {}}]}), [true, true]),
        (json!({"to": [dns]}), [true, true]),
        (json!({"to": [dns], "ports": named}), [true, false]),
        (json!({"to": [dns], "ports": [{"port": "dns-tcp"}]}), [false, true]),
        (json!({"ports": named}), [true, false]),
        (json!({"to": [{"podSelector": app("web")}], "ports": [{"port": 1, "endPort": 100}]}), [false, true]),
        (json!({"to": [dns], "ports": [{"port": "dns"}, {"port": 80}]}), [false, false]),
        (json!({"to": [{"podSelector": {}}]}), [false, false]),
        (json!({"to": [{"namespaceSelector": system, "podSelector": app("web")}]}), [false, false]),
        (json!({"to": [{"namespaceSelector": without_team}]}), [false, false]),
        (json!({"to": [{"ipBlock": {"cidr": "192.0.2.0/24"}}], "ports": named}), [false, false]),
    ] {
        fixture.policy("p", json!({"egress": [rule]}));
        let allowed = [Protocol::Udp, Protocol::Tcp].map(|it| fixture.allows("a/db", &address, Some((it, 53))));
        assert_eq!(allowed, expected, "{rule}");
        assert!(!fixture.tcp("a/db", &address, 80), "{rule}");
    }
}

#[test]
fn an_exception_for_loopback_covers_the_addresses_that_lead_there() {
    let targets = ["169.254.1.1", "169.254.1.53", "169.254.1.0", "169.254.2.1", "192.0.2.1"];
    let mut fixture = Fixture::new();
    for (block, expected) in [
        (json!({"cidr": "0.0.0.0/0", "except": ["10.0.0.0/8", "127.0.0.0/8"]}), [false, false, true, true, true]),
        (json!({"cidr": "0.0.0.0/0", "except": ["127.0.0.1/32"]}), [false, true, true, true, true]),
        (json!({"cidr": "0.0.0.0/0", "except": ["10.0.0.0/8", "127.64.0.0/10"]}), [true; 5]),
        (json!({"cidr": "169.254.1.1/32"}), [true, false, false, false, false]),
        (json!({"cidr": "127.0.0.0/8", "except": ["127.0.0.53/32"]}), [true, false, false, false, false]),
    ] {
        fixture.policy("p", json!({"egress": [{"to": [{"ipBlock": block}]}]}));
        assert_eq!(targets.map(|target| fixture.tcp("a/db", target, 53)), expected, "{block}");
    }
}

/// Returns a fixture with a node, whose gateway has the address [`GATEWAY`].
fn with_gateway() -> Fixture {
    let mut fixture = Fixture::new();
    let labels = json!({"kubernetes.io/metadata.name": "kube-system", "team": "platform"});
    let system = json!({"metadata": {"name": "kube-system", "labels": labels}});
    fixture.put(Object::from_value(Kind::Namespace, system).unwrap());
    let node = json!({"metadata": {"name": "n"}, "spec": {"podCIDR": "10.216.9.0/24"}});
    fixture.put(Object::from_value(Kind::Node, node).unwrap());
    fixture
}

const GATEWAY: &str = "10.216.9.0";

#[test]
fn rules_select_the_gateway_as_a_pod_in_kube_system() {
    let with = |key: &str, value: &str| json!({"matchLabels": {key: value}});
    let system = with("kubernetes.io/metadata.name", "kube-system");
    let traefik = with("app.kubernetes.io/name", "traefik");
    let nginx = json!({"matchLabels": {"app.kubernetes.io/name": "ingress-nginx", "app.kubernetes.io/component": "controller"}});
    let others = json!({"matchExpressions": [{"key": "steersman.io/gateway", "operator": "DoesNotExist"}]});
    let mut fixture = with_gateway();
    for (peer, expected) in [
        (json!({"podSelector": with("steersman.io/gateway", "true")}), true),
        (json!({"namespaceSelector": {}}), true),
        (json!({"namespaceSelector": system}), true),
        (json!({"namespaceSelector": with("team", "platform")}), true),
        (json!({"namespaceSelector": system, "podSelector": traefik}), true),
        (json!({"namespaceSelector": {}, "podSelector": nginx}), true),
        (json!({"podSelector": {}}), false),
        (json!({"podSelector": traefik}), false),
        (json!({"namespaceSelector": with("team", "b"), "podSelector": nginx}), false),
        (json!({"namespaceSelector": system, "podSelector": with("k8s-app", "kube-dns")}), false),
        (json!({"namespaceSelector": {}, "podSelector": others}), false),
    ] {
        fixture.policy("p", json!({"ingress": [{"from": [peer]}], "egress": [{"to": [peer]}]}));
        assert_eq!([fixture.tcp(GATEWAY, "a/db", 5432), fixture.tcp("a/db", GATEWAY, 80)], [expected; 2], "{peer}");
    }
}

#[test]
fn egress_rules_name_the_ports_of_the_gateway_as_those_of_ingress_controllers() {
    let mut fixture = with_gateway();
    for (ports, expected) in [
        (json!([{"port": 80}]), [true, false]),
        (json!([{"port": "https"}]), [false, true]),
        (json!([{"port": "web"}, {"port": "websecure"}]), [true, true]),
        (json!([{"port": 8443}]), [false, true]),
        (json!([{"port": 8000, "protocol": "UDP"}, {"port": "http", "protocol": "UDP"}, {"port": "main"}]), [false; 2]),
    ] {
        fixture.policy("p", json!({"egress": [{"to": [{"namespaceSelector": {}}], "ports": ports}]}));
        assert_eq!([80, 443].map(|port| fixture.tcp("a/db", GATEWAY, port)), expected, "{ports}");
        assert!(!fixture.tcp("a/db", "b/web", 443), "{ports}");
    }
}

#[test]
fn a_fallback_policy_needs_no_router_and_never_widens_another_policy() {
    let mut fixture = Fixture::new();
    let db = fixture.get("a/db").unwrap();
    let neighbours = json!({"ingress": [{"from": [{"podSelector": {}}]}]});
    fixture.annotated_policy("fallback", &json!({FALLBACK_POLICY: "true"}), neighbours);
    assert_eq!(fixture.clients_of_db(), ["a/web"]);
    assert!(fixture.node.uses_fallback(&db) && !fixture.node.selects(&db));

    fixture.policy("egress", json!({"policyTypes": ["Egress"]}));
    assert_eq!(fixture.clients_of_db(), ["a/web"]);
    assert_eq!(fixture.node.selecting(&db), ["egress"]);

    fixture.policy("closed", json!({}));
    assert!(fixture.clients_of_db().is_empty() && !fixture.node.uses_fallback(&db));
}

#[test]
fn a_denied_namespace_stays_closed_whatever_other_policies_allow() {
    let mut fixture = Fixture::new();
    let reached = |fixture: &mut Fixture| ["a/db", "b/db", "192.0.2.1"].map(|to| fixture.tcp("a/web", to, 5432));
    fixture.annotated_policy("denied", &json!({DENIED_NAMESPACE: "b"}), json!({}));
    assert_eq!(reached(&mut fixture), [true, false, true]);
    assert!(fixture.tcp("b/web", "a/web", 80) && fixture.node.selects(&fixture.get("a/web").unwrap()));
    fixture.pod("b", "later", "10.216.1.9", 80);
    assert!(!fixture.tcp("a/web", "b/later", 80));

    let egress = |rules: Value| json!({"podSelector": {}, "policyTypes": ["Egress"], "egress": rules});
    fixture.policy("own", egress(json!([{}])));
    assert_eq!(reached(&mut fixture), [true, false, true]);
    fixture.policy("own", egress(json!([{"to": [{"namespaceSelector": {}}]}])));
    assert_eq!(reached(&mut fixture), [true, false, false]);
}

#[test]
fn a_neighbour_on_the_same_host_is_admitted_before_the_slices_list_it() {
    let mut fixture = Fixture::new();
    let other_team = json!({"podSelector": app("db"), "namespaceSelector": {"matchLabels": {"team": "b"}}});
    fixture.policy("allow", json!({"ingress": [{"from": [{"podSelector": app("web")}, other_team]}]}));
    assert!(!fixture.tcp("10.216.0.9", "a/db", 5432));
    let address = Ipv4Addr::new(10, 216, 0, 9);
    for (labelled_like, is_admitted) in [("a/web", true), ("a/db", false)] {
        let pod = fixture.get(labelled_like).unwrap();
        assert!(fixture.node.set_local_pods(&"a".into(), &[(address, &pod)]));
        assert!(!fixture.node.set_local_pods(&"a".into(), &[(address, &pod)]));
        assert_eq!(fixture.tcp("10.216.0.9", "a/db", 5432), is_admitted, "{labelled_like}");
    }
}

#[test]
fn without_a_router_only_fallback_policies_block_containers() {
    let mut fixture = Fixture::new();
    let blocked = |fixture: &Fixture| {
        let rules = fixture.node.unrouted_ingress(&fixture.get("a/db").unwrap());
        let db = Ipv4Addr::new(10, 216, 0, 2);
        [([10, 216, 0, 1], 5432), ([10, 216, 1, 1], 5432), ([10, 216, 1, 1], 80)]
            .map(|(from, port)| rules.blocks(from.into(), db, Some((Protocol::Tcp, port))))
    };
    let spec = json!({"ingress": [{"from": [{"podSelector": {}}]}, {"ports": [{"port": 80}]}]});
    fixture.annotated_policy("fallback", &json!({FALLBACK_POLICY: "true"}), spec);
    assert!(fixture.tcp("a/web", "a/db", 5432));
    assert_eq!(blocked(&fixture), [false, true, false]);
    fixture.policy("closed", json!({}));
    assert!(!fixture.tcp("a/web", "a/db", 5432));
    assert_eq!(blocked(&fixture), [false; 3]);
}

#[test]
fn the_gateway_of_an_unrouted_node_needs_a_selector_that_matches_it() {
    let mut fixture = with_gateway();
    let controllers = json!({
        "namespaceSelector": {"matchExpressions": [{"key": "team", "operator": "In", "values": ["platform"]}]},
        "podSelector": {"matchExpressions": [{"key": "app.kubernetes.io/name", "operator": "In", "values": ["traefik"]}]},
    });
    for (peer, is_admitted) in [
        (controllers, true),
        (json!({"podSelector": {}}), false),
        (json!({"ipBlock": {"cidr": "10.216.9.0/32"}}), false),
    ] {
        fixture.policy("p", json!({"ingress": [{"from": [peer], "ports": [{"port": 80}]}]}));
        assert!(!fixture.tcp("b/web", "a/db", 80));
        let rules = fixture.node.unrouted_ingress(&fixture.get("a/db").unwrap());
        let admitted = ["10.216.9.2:80", "10.216.9.2:81"].map(|to| rules.admits_gateway(to.parse().unwrap()));
        assert_eq!(admitted, [is_admitted, false], "{peer}");
    }
}
