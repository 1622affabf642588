//! Tables of services and endpoints.

use super::fields::{Integer, Labels, LoadBalancerStatus, Metadata, View, strings};
use super::{AGE, NAME, NONE, Printer, column, first_three, labels, or, wide};
use serde::Deserialize;
use steersman_domain::Str;
use steersman_domain::views::{Verbatim, decode};

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ServiceSpec {
    #[serde(rename = "type")]
    kind: Str,
    #[serde(rename = "clusterIP")]
    cluster_ip: Str,
    #[serde(rename = "clusterIPs")]
    cluster_ips: Vec<Str>,
    #[serde(rename = "externalIPs")]
    external_ips: Vec<Verbatim>,
    external_name: Str,
    ports: Vec<Port>,
    selector: Labels,
}

/// A port of a Service, an Endpoints object or an EndpointSlice.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Port {
    name: Str,
    port: Integer,
    protocol: Str,
    node_port: Integer,
}

pub(super) const SERVICE: Printer = Printer {
    columns: &[
        NAME,
        column("Type", "Type of the service."),
        column("Cluster-IP", "Cluster IP address."),
        column("External-IP", "IP addresses outside the cluster."),
        column("Port(s)", "Ports, with node ports after a colon."),
        AGE,
        wide("Selector", "Labels that select the pods."),
    ],
    cells: |object, now| {
        let View { metadata, spec, status } = decode::<View<ServiceSpec, LoadBalancerStatus>>(object);
        let first_ip = spec.cluster_ips.first().map_or("", Str::as_str);
        vec![
            metadata.name(),
            spec.kind.as_str().into(),
            or(first_ip, or(&spec.cluster_ip, NONE)).into(),
            external_ip(&spec, &status).into(),
            ports(&spec).into(),
            metadata.age(now),
            labels(&spec.selector).into(),
        ]
    },
};

fn external_ip(spec: &ServiceSpec, status: &LoadBalancerStatus) -> String {
    let mut addresses: Vec<&str> = Vec::new();
    let mut absent = NONE;
    match spec.kind.as_str() {
        "ExternalName" => return spec.external_name.to_string(),
        "LoadBalancer" => {
            absent = "<pending>";
            addresses.extend(status.addresses());
        }
        _ => {}
    }
    addresses.extend(strings(&spec.external_ips));
    if addresses.is_empty() { absent.to_owned() } else { addresses.join(",") }
}

fn ports(spec: &ServiceSpec) -> String {
    let ports = spec.ports.iter().map(|Port { port, protocol, node_port, .. }| match node_port.or_zero() {
        0 => format!("{}/{protocol}", port.or_zero()),
        node => format!("{}:{node}/{protocol}", port.or_zero()),
    });
    let ports: Vec<String> = ports.collect();
    if ports.is_empty() { NONE.to_owned() } else { ports.join(",") }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Endpoints {
    metadata: Metadata,
    subsets: Vec<Subset>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Subset {
    addresses: Vec<Address>,
    ports: Vec<Port>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Address {
    ip: String,
}

pub(super) const ENDPOINTS: Printer = Printer {
    columns: &[NAME, column("Endpoints", "Ready addresses."), AGE],
    cells: |object, now| {
        let Endpoints { metadata, subsets } = decode(object);
        let mut list = Vec::new();
        for Subset { addresses, ports } in subsets {
            // A headless service may have no ports.
            if ports.is_empty() {
                list.extend(addresses.iter().map(|address| address.ip.clone()));
            }
            for port in ports {
                list.extend(addresses.iter().map(|address| host_port(&address.ip, port.port.or_zero())));
            }
        }
        vec![metadata.name(), first_three(&list, NONE).into(), metadata.age(now)]
    },
};

fn host_port(address: &str, port: i64) -> String {
    if address.contains(':') { format!("[{address}]:{port}") } else { format!("{address}:{port}") }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct EndpointSlice {
    metadata: Metadata,
    address_type: String,
    ports: Vec<Port>,
    endpoints: Vec<Endpoint>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Endpoint {
    addresses: Vec<Verbatim>,
}

pub(super) const ENDPOINT_SLICE: Printer = Printer {
    columns: &[
        NAME,
        column("AddressType", "Address type."),
        column("Ports", "Ports of every endpoint."),
        column("Endpoints", "The addresses."),
        AGE,
    ],
    cells: |object, now| {
        let EndpointSlice { metadata, address_type, ports, endpoints } = decode(object);
        let ports: Vec<String> = ports.iter().map(number_or_name).collect();
        let addresses = endpoints.iter().flat_map(|endpoint| strings(&endpoint.addresses));
        let addresses: Vec<String> = addresses.map(str::to_owned).collect();
        vec![
            metadata.name(),
            address_type.into(),
            first_three(&ports, "<unset>").into(),
            first_three(&addresses, "<unset>").into(),
            metadata.age(now),
        ]
    },
};

fn number_or_name(port: &Port) -> String {
    port.port.0.map_or_else(|| or(&port.name, "*").to_owned(), |number| number.to_string())
}
