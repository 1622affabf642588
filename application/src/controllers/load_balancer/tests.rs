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
    controller: LoadBalancers,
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
            for key in self.controller.triggers(change, &self.cluster.snapshot) {
                self.cluster.reconcile(&mut self.controller, &key);
            }
        }
        assert_eq!(self.cluster.reconcile(&mut self.controller, &all_services()), 0, "a trigger is missing");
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
        cluster.reconcile(&mut LoadBalancers::default(), &all_services());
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
    let notes = LoadBalancers::default().reconcile(&world.cluster.snapshot, &key, world.cluster.now()).notes;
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

fn switch(data: Value) -> Value {
    json!({"metadata": {"namespace": "kube-system", "name": "steersman-load-balancer"}, "data": data})
}

fn warning(world: &World, key: &Key) -> Option<String> {
    let mut notes = LoadBalancers::default().reconcile(&world.cluster.snapshot, key, world.cluster.now()).notes;
    notes.pop().map(|note| note.message)
}

#[test]
fn a_disabled_load_balancer_leaves_the_addresses_to_another_controller() {
    let mut world = World::new();
    world.service("unconfined", "one", balancer(443));
    world.service("unconfined", "two", balancer(443));
    assert_eq!([world.state("one"), world.state("two")], [NODE, "PortInUse"]);
    world.create(Kind::ConfigMap, switch(json!({"enabled": "false"})));
    assert_eq!([world.state("one"), world.state("two")], ["LoadBalancerDisabled"; 2]);

    for (name, address) in [("one", "192.0.2.50"), ("two", "192.0.2.51")] {
        let mut service = serde_json::to_value(world.get(name)).unwrap();
        service["status"]["loadBalancer"] = json!({"ingress": [{"ip": address, "ipMode": "VIP"}]});
        world.write(&Write::Update(Object::from_value(Kind::Service, service).unwrap(), Part::Status));
    }
    assert_eq!([world.state("one"), world.state("two")], ["192.0.2.50", "192.0.2.51"]);

    world.delete(Kind::ConfigMap, "kube-system", "steersman-load-balancer");
    assert_eq!([world.state("one"), world.state("two")], [NODE, "PortInUse"]);
}

#[test]
fn a_mistyped_setting_leaves_the_load_balancer_on_and_gets_a_warning() {
    for (data, expected) in
        [(json!({"enabled": "no"}), "is \"no\", but must be"), (json!({"enable": "false"}), "enable has no effect")]
    {
        let mut world = World::new();
        world.service("unconfined", "web", balancer(80));
        world.create(Kind::ConfigMap, switch(data));
        assert_eq!(world.state("web"), NODE);
        let message = warning(&world, &Key::new(Kind::ConfigMap, "kube-system", "steersman-load-balancer")).unwrap();
        assert!(message.contains(expected), "{message}");
    }
}

#[test]
fn an_address_request_gets_a_warning_unless_another_controller_is_in_charge() {
    let mut world = World::new();
    let annotations = json!({"metallb.io/loadBalancerIPs": "192.0.2.50"});
    let metadata = json!({"namespace": "unconfined", "name": "web", "annotations": annotations});
    world.create(Kind::Service, json!({"metadata": metadata, "spec": balancer(80)}));
    let key = world.get("web").key();
    assert!(warning(&world, &key).unwrap().contains("metallb.io/loadBalancerIPs has no effect"));
    world.create(Kind::ConfigMap, switch(json!({"enabled": "false"})));
    assert_eq!(warning(&world, &key), None);
}

const POOL: [&str; 3] = ["192.0.2.50", "192.0.2.51", "192.0.2.52"];

impl World {
    fn with_pool() -> Self {
        let mut world = World::new();
        world.create(Kind::ConfigMap, switch(json!({"addresses": "192.0.2.1, 192.0.2.50-192.0.2.52"})));
        world
    }

    fn configure(&mut self, data: Value) {
        self.write(&Write::Update(Object::from_value(Kind::ConfigMap, switch(data)).unwrap(), Part::Main));
    }

    /// Reports, as a node does, that a device uses a Service's address.
    fn find_device_at(&mut self, name: &str) {
        let mut service = self.get(name).clone();
        let report = Condition::new(ANNOUNCED, false, "AddressInUse", "", Time::default());
        set_condition(&mut service.status.conditions, report);
        self.write(&Write::Update(Object::Service(Arc::new(service)), Part::Status));
    }

    fn annotated(&mut self, namespace: &str, name: &str, annotations: Value, spec: Value) {
        let metadata = json!({"namespace": namespace, "name": name, "annotations": annotations});
        self.create(Kind::Service, json!({"metadata": metadata, "spec": spec}));
    }
}

fn requesting(address: &str, port: u16) -> Value {
    json!({"type": "LoadBalancer", "loadBalancerIP": address, "ports": [{"port": port}]})
}

#[test]
fn services_on_one_port_get_their_own_addresses_until_the_pool_is_exhausted() {
    let mut world = World::with_pool();
    let names = ["a", "b", "c", "d"];
    for name in names {
        world.service("tenant", name, balancer(443));
    }
    assert_eq!(names.map(|name| world.state(name)), [POOL[0], POOL[1], POOL[2], "PoolExhausted"]);
    assert_eq!(pool_address(world.get("b")), POOL[1].parse().ok());
    world.delete(Kind::Service, "tenant", "a");
    assert_eq!(["b", "c", "d"].map(|name| world.state(name)), [POOL[1], POOL[2], POOL[0]]);
}

#[test]
fn a_service_leaves_the_address_of_another_device_unless_it_requested_it_or_none_is_free() {
    let mut world = World::with_pool();
    world.service("tenant", "any", balancer(80));
    world.find_device_at("any");
    assert_eq!(world.state("any"), POOL[1]);
    world.service("tenant", "later", balancer(80));
    assert_eq!(world.state("later"), POOL[2], "the device's address is avoided");
    world.find_device_at("any");
    assert_eq!(world.state("any"), POOL[1], "it does not alternate between two devices");

    world.service("tenant", "fixed", requesting(POOL[0], 80));
    world.find_device_at("fixed");
    world.delete(Kind::Service, "tenant", "later");
    assert_eq!(["any", "fixed"].map(|name| world.state(name)), [POOL[2], POOL[0]]);
    world.service("tenant", "last", balancer(80));
    assert_eq!(world.state("last"), POOL[1], "the device may have gone");
}

#[test]
fn services_that_share_a_key_leave_the_address_of_another_device_together() {
    let mut world = World::with_pool();
    for (name, port) in [("web", 80), ("dns", 53)] {
        world.annotated("tenant", name, json!({"metallb.io/allow-shared-ip": "key"}), balancer(port));
    }
    world.find_device_at("dns");
    assert_eq!(["web", "dns"].map(|name| world.state(name)), [POOL[1]; 2]);
}

#[test]
fn a_service_gets_the_address_that_it_requests_if_the_pool_has_it() {
    let mut world = World::with_pool();
    world.service("tenant", "field", requesting(POOL[2], 80));
    let dual_stack = json!({"lbipam.cilium.io/ips": "2001:db8::5, 192.0.2.51"});
    world.annotated("tenant", "annotation", dual_stack, balancer(80));
    world.service("tenant", "router", requesting("192.0.2.254", 80));
    world.service("tenant", "node", requesting(NODE, 80));
    let states = ["field", "annotation", "router", "node"].map(|name| world.state(name));
    assert_eq!(states, [POOL[2], POOL[1], "AddressNotInPool", NODE]);
    assert!(warning(&world, &world.get("annotation").key()).unwrap().contains("only gets one IPv4 address"));
    assert_eq!(warning(&world, &world.get("field").key()), None);
}

#[test]
fn services_share_an_address_only_by_agreement_and_on_different_ports() {
    let mut world = World::with_pool();
    let key = json!({"metallb.io/allow-shared-ip": "dns"});
    world.annotated("unconfined", "first", key.clone(), requesting(POOL[1], 53));
    world.service("tenant", "intruder", requesting(POOL[1], 80));
    world.annotated("tenant", "invited", key.clone(), requesting(POOL[1], 81));
    world.annotated("unconfined", "clash", key.clone(), requesting(POOL[1], 53));
    world.annotated("unconfined", "automatic", key.clone(), balancer(82));
    let mut local = requesting(POOL[1], 83);
    local["externalTrafficPolicy"] = json!("Local");
    world.annotated("unconfined", "local", key, local);
    let states = ["first", "intruder", "invited", "clash", "automatic", "local"].map(|name| world.state(name));
    assert_eq!(states, [POOL[1], "AddressInUse", POOL[1], "PortInUse", POOL[1], "AddressInUse"]);

    world.service("tenant", "one", requesting(POOL[2], 80));
    world.service("tenant", "two", requesting(POOL[2], 81));
    assert_eq!([world.state("one"), world.state("two")], [POOL[2]; 2]);
}

#[test]
fn the_gateway_and_compose_ports_stay_on_the_nodes_unless_they_request_an_address() {
    let mut world = World::with_pool();
    world.start_gateway();
    let labels = json!({steersman_domain::compose::PROJECT_LABEL: "shop"});
    let metadata = json!({"namespace": "unconfined", "name": "published", "labels": labels});
    world.create(Kind::Service, json!({"metadata": metadata, "spec": balancer(8080)}));
    world.service("tenant", "web", balancer(80));
    let names = [INGRESS_SERVICE, "published", "web"];
    assert_eq!(names.map(|name| world.state(name)), [NODE, NODE, POOL[0]]);

    world.configure(json!({"addresses": POOL.join(","), "ingressAddress": POOL[0]}));
    assert_eq!(names.map(|name| world.state(name)), [POOL[0], NODE, POOL[1]]);
    for typo in [json!({"addresses": POOL.join(","), "ingressAddress": "192.0.2.99"}), json!({"adresses": POOL[0]})] {
        let object = Object::from_value(Kind::ConfigMap, switch(typo.clone())).unwrap();
        assert!(crate::network::services::balancer_settings_problem(&object).is_some());
        world.configure(typo);
        assert_eq!(names.map(|name| world.state(name)), [POOL[0], NODE, POOL[1]]);
    }
}

#[test]
fn addresses_survive_a_typo_in_the_settings_but_not_their_removal() {
    let mut world = World::with_pool();
    world.service("tenant", "web", balancer(80));
    world.configure(json!({"addresses": "192.0.2.50-60"}));
    assert_eq!(world.state("web"), POOL[0]);
    world.configure(json!({"addresses": POOL[0], "autoAssign": "false"}));
    world.service("tenant", "later", balancer(81));
    assert_eq!([world.state("web"), world.state("later")], [POOL[0], NODE]);
    world.configure(json!({"addresses": POOL[0], "enabled": "false"}));
    assert_eq!(world.state("web"), "LoadBalancerDisabled");
    world.configure(json!({"addresses": POOL[0]}));
    world.delete(Kind::ConfigMap, "kube-system", "steersman-load-balancer");
    assert_eq!([world.state("web"), world.state("later")], [NODE; 2]);
    assert!(world.get("web").status.conditions.is_empty() && world.get("later").status.conditions.is_empty());
}

#[test]
fn the_gateway_has_its_nodes_as_endpoints_while_another_load_balancer_is_in_charge() {
    let mut world = World::new();
    world.start_gateway();
    let nodes = |world: &World| {
        let slices = world.cluster.snapshot.slices_of("kube-system", INGRESS_SERVICE);
        let endpoints = slices.inspect(|slice| assert!(slice.ports.is_empty())).flat_map(|slice| &slice.endpoints);
        Vec::from_iter(endpoints.filter_map(|endpoint| endpoint.node_name.clone()))
    };
    assert!(nodes(&world).is_empty());
    world.create(Kind::ConfigMap, switch(json!({"enabled": "false"})));
    world.create(Kind::Node, node("b", "192.0.2.2"));
    assert_eq!(nodes(&world), ["a", "b"]);
    world.delete(Kind::ConfigMap, "kube-system", "steersman-load-balancer");
    assert!(nodes(&world).is_empty());
}
