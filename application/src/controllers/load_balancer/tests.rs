use super::*;
use crate::client::DeleteOptions;
use crate::controllers::testing::TestCluster;
use crate::gateway::INGRESS_SERVICE;
use crate::network::services::yields_to_gateway;
use serde_json::{Value, json};
use std::net::Ipv4Addr;
use steersman_domain::network_policy::POD_NETWORK;

const NODE: &str = "192.0.2.1";

/// A cluster with one node, in which the controller sees only what its triggers name. The namespace `tenant` is under
/// Pod Security.
#[derive(Default)]
struct World {
    cluster: TestCluster,
    seen: usize,
}

fn node(name: &str, address: &str) -> Value {
    let conditions = json!([{"type": "Ready", "status": "True"}, {"type": POD_NETWORK, "status": "True"}]);
    let status = json!({"addresses": [{"type": "InternalIP", "address": address}], "conditions": conditions});
    json!({"metadata": {"name": name}, "status": status})
}

fn balancer(port: u16) -> Value {
    json!({"type": "LoadBalancer", "ports": [{"port": port}]})
}

fn external(address: &str, port: u16) -> Value {
    json!({"externalIPs": [address], "ports": [{"port": port}]})
}

impl World {
    fn new() -> Self {
        let mut world = World::default();
        world.create(Kind::Node, node("a", NODE));
        let labels = json!({"pod-security.kubernetes.io/enforce": "restricted"});
        world.create(Kind::Namespace, json!({"metadata": {"name": "tenant", "labels": labels}}));
        world
    }

    fn write(&mut self, write: &Write) {
        self.cluster.advance(1);
        self.cluster.write(write).unwrap();
        while let Some(change) = self.cluster.log.get(self.seen) {
            assert!(self.seen < 1000, "does not converge");
            self.seen += 1;
            for key in LoadBalancers.triggers(change, &self.cluster.snapshot) {
                self.cluster.reconcile(&mut LoadBalancers, &key);
            }
        }
        assert_eq!(self.cluster.reconcile(&mut LoadBalancers, &all_services()), 0, "a trigger is missing");
    }

    fn create(&mut self, kind: Kind, value: Value) {
        self.write(&Write::Create(Object::from_value(kind, value).unwrap()));
    }

    fn service(&mut self, namespace: &str, name: &str, spec: Value) {
        self.create(Kind::Service, json!({"metadata": {"namespace": namespace, "name": name}, "spec": spec}));
    }

    fn start_gateway(&mut self) {
        let metadata = json!({"namespace": "kube-system", "name": INGRESS_SERVICE, "labels": {SERVICE_LABEL: "true"}});
        self.create(Kind::Service, json!({"metadata": metadata, "spec": balancer(80)}));
    }

    fn delete(&mut self, kind: Kind, namespace: &str, name: &str) {
        self.write(&Write::Delete(Key::new(kind, namespace, name), DeleteOptions::default()));
    }

    fn get(&self, name: &str) -> &Service {
        self.cluster.snapshot.all::<Service>().find(|service| service.metadata.name == name).unwrap()
    }

    /// Returns the addresses of a service, or the reason why it is pending.
    fn state(&self, name: &str) -> String {
        let service = self.get(name);
        let addresses = balancer_addresses(service).into_iter().map(|address| address.to_string());
        let reason = condition(&service.status.conditions, PENDING).map(|pending| pending.reason.to_string());
        addresses.chain(reason).collect::<Vec<_>>().join(" ")
    }
}

#[test]
fn source_ranges_get_only_the_addresses_of_nodes_that_enforce_them() {
    let mut cluster = TestCluster::default();
    let spec = json!({"type": "LoadBalancer", "loadBalancerSourceRanges": ["10.0.0.0/8"], "ports": [{"port": 80}]});
    cluster.create::<Service>(serde_json::from_value(json!({"metadata": {"name": "s"}, "spec": spec})).unwrap());
    let mut add_node = |address: &str, other_condition: &str| {
        let conditions = json!([{"type": "Ready", "status": "True"}, {"type": other_condition, "status": "False"}]);
        let status = json!({"addresses": [{"type": "InternalIP", "address": address}], "conditions": conditions});
        cluster
            .create::<Node>(serde_json::from_value(json!({"metadata": {"name": address}, "status": status})).unwrap());
        cluster.reconcile(&mut LoadBalancers, &all_services());
        let service = cluster.get::<Service>("s");
        (is_pending(&service), service.ingress_addresses())
    };
    assert_eq!(add_node("192.0.2.1", "DiskPressure"), (true, vec![]));
    assert_eq!(add_node("192.0.2.2", POD_NETWORK), (false, vec![Ipv4Addr::new(192, 0, 2, 2)]));
}

#[test]
fn a_tenant_leaves_its_ports_to_the_gateway_and_gets_them_back() {
    let mut world = World::new();
    world.service("tenant", "web", balancer(80));
    world.service("tenant", "unprivileged", balancer(10_080));
    world.service("tenant", "other", balancer(8080));
    world.service("tenant", "external", external(NODE, 80));
    world.service("tenant", "elsewhere", external("203.0.113.9", 80));
    let names = ["web", "unprivileged", "other", "external", "elsewhere"];
    let before = [NODE, NODE, NODE, "", ""];
    assert_eq!(names.map(|name| world.state(name)), before);

    world.start_gateway();
    assert_eq!(world.state(INGRESS_SERVICE), NODE);
    assert_eq!(names.map(|name| world.state(name)), ["PortInUse", "PortInUse", NODE, "PortOfGateway", ""]);
    assert!(yields_to_gateway(world.get("external")));

    world.delete(Kind::Service, "kube-system", INGRESS_SERVICE);
    assert_eq!(names.map(|name| world.state(name)), before);
}

#[test]
fn an_ingress_controller_of_the_administrator_keeps_its_port() {
    for namespace in ["unconfined", "tenant"] {
        let mut world = World::new();
        let subjects = json!([{"kind": "ServiceAccount", "namespace": "tenant", "name": "controller"}]);
        let binding = json!({"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRoleBinding",
            "metadata": {"name": "controller"}, "subjects": subjects});
        let binding = CLUSTER_ROLE_BINDING.object(binding).unwrap();
        world.write(&Write::Create(binding.clone()));
        world.service(namespace, "own", balancer(80));
        world.start_gateway();
        assert_eq!([world.state("own"), world.state(INGRESS_SERVICE)], [NODE, "PortInUse"]);

        // While no node is ready, no status has an address.
        world.delete(Kind::Node, "", "a");
        world.create(Kind::Node, node("a", NODE));
        assert_eq!([world.state("own"), world.state(INGRESS_SERVICE)], [NODE, "PortInUse"]);

        world.write(&Write::Delete(binding.key(), DeleteOptions::default()));
        assert_eq!(world.state(INGRESS_SERVICE), if namespace == "tenant" { NODE } else { "PortInUse" });
    }
}

#[test]
fn only_older_external_addresses_keep_a_load_balancer_from_a_host() {
    let mut world = World::new();
    world.service("unconfined", "older", external(NODE, 80));
    world.start_gateway();
    assert_eq!(world.state(INGRESS_SERVICE), "PortInUse");
    world.create(Kind::Node, node("b", "192.0.2.2"));
    world.service("unconfined", "younger", external("192.0.2.2", 80));
    assert_eq!(world.state(INGRESS_SERVICE), "192.0.2.2");
    world.delete(Kind::Service, "unconfined", "older");
    assert_eq!(world.state(INGRESS_SERVICE), "192.0.2.1 192.0.2.2");
}

#[test]
fn further_addresses_of_a_node_follow_those_of_all_nodes() {
    let mut world = World::new();
    world.service("unconfined", "web", balancer(80));
    let mut annotated = node("b", "192.0.2.2");
    annotated["metadata"]["annotations"] = json!({FURTHER_ADDRESSES: "2001:db8::2, 100.64.0.2, tailscale0"});
    world.create(Kind::Node, annotated);
    assert_eq!(world.state("web"), "192.0.2.1 192.0.2.2 100.64.0.2 2001:db8::2");
    let key = Key::cluster(Kind::Node, "b");
    let notes = LoadBalancers.reconcile(&world.cluster.snapshot, &key, world.cluster.now()).notes;
    assert!(notes[0].message.contains("\"tailscale0\""), "{notes:?}");
}

fn node_behind_nat(name: &str, internal: &str, external: &str) -> Value {
    let mut node = node(name, internal);
    node["status"]["addresses"].as_array_mut().unwrap().push(json!({"type": "ExternalIP", "address": external}));
    node
}

#[test]
fn hosts_behind_nat_come_first_with_their_external_addresses() {
    let mut world = World::new();
    world.service("unconfined", "web", balancer(80));
    world.create(Kind::Node, node_behind_nat("b", "10.0.0.2", "203.0.113.2"));
    world.create(Kind::Node, node_behind_nat("c", "10.0.0.2", "203.0.113.3"));
    assert_eq!(world.state("web"), "203.0.113.2 203.0.113.3 192.0.2.1");
}

#[test]
fn an_older_service_keeps_its_port_by_either_address_of_a_host_behind_nat() {
    for address in ["10.0.0.2", "203.0.113.2"] {
        let mut world = World::new();
        world.create(Kind::Node, node_behind_nat("b", "10.0.0.2", "203.0.113.2"));
        world.service("unconfined", "older", external(address, 80));
        world.service("unconfined", "web", balancer(80));
        assert_eq!(world.state("web"), NODE, "{address}");
    }
}
