//! The rules of a router, as pure functions. `nsenter -t PID -n nft list ruleset` shows the result.

use super::expression::Field::{
    Destination, FlowDirection, FlowMark, FlowState, InputName, OutputName, Port, Protocol, Random, Source, TcpFlags,
};
use super::expression::Verdict::{Accept, Drop, Jump, Return};
use super::expression::{Field, Rule, value};
use super::table::Item;
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::net::{Ipv4Addr, SocketAddrV4};
use steersman_domain::container_network::ClusterCidr;
use steersman_domain::network_policy::{self, Isolation};

/// Mark of packets for sockets of the router, and the number of their routing table.
pub(super) const LOCAL: u8 = 1;
/// Mark of connections from the host, and the number of the routing table of their responses.
pub(super) const HOST: u8 = 2;

const ADDRESS: u32 = 7;
const PROTOCOL: u32 = 12;
const PORT: u32 = 13;
const NUMBER: u32 = 19;

const INVALID: u32 = 1;
const ESTABLISHED_OR_RELATED: u32 = 2 | 4;
const SYN: u8 = 0x02;
const ACK: u8 = 0x10;
/// Segments between hosts are as small as on Ethernet, so that a full link delays others little.
const MESH_SEGMENT_BYTES: u16 = 1460;

pub(super) fn number(protocol: steersman_domain::Protocol) -> u8 {
    match protocol {
        steersman_domain::Protocol::Tcp => 6,
        steersman_domain::Protocol::Udp => 17,
        steersman_domain::Protocol::Sctp => 132,
    }
}

fn when(field: Field) -> Rule {
    Rule::default().load(field)
}

fn mark(mark: u8) -> [u8; 4] {
    u32::from(mark).to_ne_bytes()
}

/// Returns the fixed rules. `relay` is the port of the listener for all TCP that leaves the router.
pub(super) fn base(relay: u16, cluster: ClusterCidr) -> BTreeSet<Item> {
    let from = |device: &str| when(InputName).is(&[device.as_bytes(), &[0]].concat());
    let state = |bits: u32| when(FlowState).mask(&bits.to_ne_bytes()).differs(&[0; 4]);
    let tcp_flags = |rule: Rule, flags: u8| rule.load(Protocol).is(&[6]).load(TcpFlags).mask(&[flags]);
    let first_from_relay = || tcp_flags(from("out"), SYN | ACK).is(&[SYN]);
    let deliver =
        |rule: Rule| rule.constant(&relay.to_be_bytes()).deliver().constant(&mark(LOCAL)).set_mark().then(Accept);
    let range = |rule: Rule| rule.load(Destination).mask(&cluster.mask().octets());
    let containers = cluster.network().octets();
    let responses = when(FlowDirection).is(&[1]).load(FlowMark).set_mark().then(Accept);
    let policy = [when(Source).dispatch("egress"), when(Destination).dispatch("ingress")];
    let chain = |name, hook, rules: &[Rule]| Item::Hooked { name, hook, rules: rules.to_vec() };
    let map = |name, keys, values| Item::Map { name, keys, values };
    let steer = [
        responses.clone(),
        deliver(first_from_relay()),
        // Packets outside of a connection would skip NAT.
        state(INVALID).then(Drop),
        from("host").constant(&mark(HOST)).set_flow_mark(),
        // The first address of a range is no container, but its node.
        range(Rule::default()).is(&containers).load(Destination).mask(&[0, 0, 0, 255]).differs(&[0; 4]).then(Accept),
        // The first packet goes to the device `out`, and comes back once the relay has connected.
        deliver(tcp_flags(Rule::default(), SYN | ACK).differs(&[SYN])),
    ];
    let forward = [
        tcp_flags(when(OutputName).is(b"mesh\0"), SYN)
            .is(&[SYN])
            .constant(&MESH_SEGMENT_BYTES.to_be_bytes())
            .set_segment_size(),
        state(ESTABLISHED_OR_RELATED).then(Accept),
        // The relay checks these itself, since a Service may yet have to choose their endpoint.
        range(Rule::default()).differs(&containers).then(Accept),
        when(FlowMark).is(&mark(HOST)).then(Accept),
        // The value is unused. Before Linux 6.5, a lookup in a map must load it.
        when(Source).load(Destination).map("hairpin").then(Accept),
    ];
    let output =
        [responses, state(ESTABLISHED_OR_RELATED).then(Accept), Rule::default().constant(&mark(LOCAL)).set_flow_mark()];
    // A host that forwards packets must not pass on those of its neighbours.
    let raw = [
        first_from_relay().untracked(),
        from("host").load(Source).mask(&[255, 0, 0, 0]).differs(&[127, 0, 0, 0]).then(Drop),
    ];
    let source = [
        range(Rule::default()).is(&containers).load(FlowMark).map("node").rewrite_source(),
        when(Source).load(Destination).map("hairpin").rewrite_source(),
    ];
    let destination =
        [when(Destination).load(Protocol).load(Port).dispatch("services"), when(Destination).dispatch("addresses")];
    BTreeSet::from([
        map("services", &[ADDRESS, PROTOCOL, PORT], &[]),
        map("endpoints", &[ADDRESS, PROTOCOL, PORT, NUMBER], &[ADDRESS, PORT]),
        map("addresses", &[ADDRESS], &[]),
        map("pods", &[ADDRESS, NUMBER], &[ADDRESS]),
        map("egress", &[ADDRESS], &[]),
        map("ingress", &[ADDRESS], &[]),
        map("hairpin", &[ADDRESS, ADDRESS], &[ADDRESS]),
        map("node", &[NUMBER], &[ADDRESS]),
        chain("raw", ("filter", 0, -300), &raw),
        chain("destination", ("nat", 0, -100), &destination),
        chain("steer", ("filter", 0, -50), &steer),
        chain("forward", ("filter", 2, 0), &[&forward[..], &policy].concat()),
        chain("output", ("route", 3, -150), &[&output[..], &policy].concat()),
        chain("source", ("nat", 4, 100), &source),
    ])
}

/// Returns the source addresses for the host, and for a pod that reaches itself through a Service.
/// `ranges` are those of this host, and `node` stands for it.
pub(super) fn sources(node: Ipv4Addr, ranges: &BTreeSet<Ipv4Addr>) -> BTreeSet<Item> {
    let element = |map, key| Item::Element { map, key, data: value(&node.octets()) };
    let pods = ranges.iter().flat_map(|range| (1..255).map(|host| (range.to_bits() + host).to_be_bytes()));
    pods.map(|pod| element("hairpin", [pod, pod].concat())).chain([element("node", mark(HOST).to_vec())]).collect()
}

/// Returns a sample of every kind of item that [`base`] lacks, for addresses that are reserved for examples.
pub(super) fn samples() -> BTreeSet<Item> {
    let [node, pod, cluster_ip] = [0, 1, 2].map(|host| Ipv4Addr::new(192, 0, 2, host));
    let protocol = steersman_domain::Protocol::Tcp;
    let ports = Some(vec![network_policy::PortRange { protocol, first: 80, last: 81 }]);
    let ingress = network_policy::Rule { peers: [node..=pod].into_iter().collect(), ports };
    let egress = network_policy::Rule { peers: network_policy::AddressSet::all(), ports: None };
    let mut items = isolation(pod, &Isolation { ingress: Some(vec![ingress]), egress: Some(vec![egress]) });
    let endpoints = [80, 81].map(|port| SocketAddrV4::new(pod, port));
    items.extend(service(number(protocol), SocketAddrV4::new(cluster_ip, 80), &endpoints));
    items.extend(all_ports(cluster_ip, &endpoints));
    items.extend(sources(node, &BTreeSet::from([node])));
    items
}

/// Returns a port as a register holds it.
fn padded(port: u16) -> [u8; 4] {
    (u32::from(port) << 16).to_be_bytes()
}

/// Returns the translation of one Service port. Ports with as many endpoints share a chain.
pub(super) fn service(protocol: u8, address: SocketAddrV4, endpoints: &[SocketAddrV4]) -> Vec<Item> {
    if endpoints.is_empty() {
        return Vec::new();
    }
    let key = [address.ip().octets(), [protocol, 0, 0, 0], padded(address.port())].concat();
    let name = format!("one-of-{}", endpoints.len());
    let choice = when(Destination).load(Protocol).load(Port).load(Random(endpoints.len() as u32));
    let elements = (0_u32..).zip(endpoints).map(|(index, to)| Item::Element {
        map: "endpoints",
        key: [&key[..], &index.to_ne_bytes()].concat(),
        data: value(&[to.ip().octets(), padded(to.port())].concat()),
    });
    let entry = Item::Element { map: "services", key: key.clone(), data: Jump(&name).data() };
    elements.chain([entry, Item::Chain { name, rules: vec![choice.map("endpoints").rewrite_destination()] }]).collect()
}

/// Returns the translation of an address with all its ports and protocols. The ports of `pods` have no meaning.
pub(super) fn all_ports(address: Ipv4Addr, pods: &[SocketAddrV4]) -> Vec<Item> {
    if pods.is_empty() {
        return Vec::new();
    }
    let name = format!("all-ports-of-{}", pods.len());
    let choice = when(Destination).load(Random(pods.len() as u32)).map("pods").rewrite_destination_address();
    let elements = (0_u32..).zip(pods).map(|(index, pod)| Item::Element {
        map: "pods",
        key: [address.octets(), index.to_ne_bytes()].concat(),
        data: value(&pod.ip().octets()),
    });
    let entry = Item::Element { map: "addresses", key: address.octets().to_vec(), data: Jump(&name).data() };
    elements.chain([entry, Item::Chain { name, rules: vec![choice] }]).collect()
}

/// Returns a name for content, so that pods with the same rules share them.
fn name_for(prefix: &str, content: &impl Hash) -> String {
    let mut hasher = DefaultHasher::new();
    content.hash(&mut hasher);
    format!("{prefix}-{:016x}", hasher.finish())
}

/// Returns the filter of one pod.
pub(super) fn isolation(pod: Ipv4Addr, isolation: &Isolation) -> BTreeSet<Item> {
    let mut items = BTreeSet::new();
    for (map, peer, allowed) in [("ingress", Source, &isolation.ingress), ("egress", Destination, &isolation.egress)] {
        let Some(allowed) = allowed else { continue };
        let mut rules = Vec::new();
        for network_policy::Rule { peers, ports } in allowed {
            let name = name_for("peers", peers);
            items.insert(Item::Addresses { name: name.clone(), addresses: peers.clone() });
            // The set comes last, since it costs more than the port.
            let admit = |rule: Rule| rule.load(peer).occurs_in(&name).then(Return);
            let Some(ports) = ports else {
                rules.push(admit(Rule::default()));
                continue;
            };
            rules.extend(ports.iter().map(|range| {
                let port = when(Protocol).is(&[number(range.protocol)]).load(Port);
                admit(port.lies_between(&range.first.to_be_bytes(), &range.last.to_be_bytes()))
            }));
        }
        rules.push(Rule::default().then(Drop));
        let name = name_for(map, &rules);
        items.insert(Item::Element { map, key: pod.octets().to_vec(), data: Jump(&name).data() });
        items.insert(Item::Chain { name, rules });
    }
    items
}
