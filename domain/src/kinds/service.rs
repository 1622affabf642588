//! Services and their endpoints.

use crate::entity::{Omit, entity};
use crate::network_policy::{AddressSet, parse_cidr};
use crate::{Condition, IntOrString, Kind, LoadBalancerStatus, Map, ObjectMeta, ObjectReference, Str};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::fmt;

/// A transport protocol.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Protocol {
    /// TCP
    #[default]
    #[serde(rename = "TCP")]
    Tcp,
    /// UDP
    #[serde(rename = "UDP")]
    Udp,
    /// SCTP; stored but not supported.
    #[serde(rename = "SCTP")]
    Sctp,
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Protocol::Tcp => "TCP",
            Protocol::Udp => "UDP",
            Protocol::Sctp => "SCTP",
        })
    }
}

impl Omit for Protocol {
    fn omit(&self) -> bool {
        false
    }
}

entity! {
    /// A stable address in front of ready pods.
    pub struct Service[Kind::Service] {
        metadata: ObjectMeta = "metadata",
        spec: ServiceSpec = "spec",
        status: ServiceStatus = "status",
    }

    /// The desired state of a Service.
    pub struct ServiceSpec {
        /// `ClusterIP` (the default), `NodePort`, `LoadBalancer` or `ExternalName`.
        kind: Str = "type",
        selector: Map<Str> = "selector",
        ports: Vec<ServicePort> = "ports",
        /// The virtual IP address, or `None` for a headless service. If empty, the server assigns one.
        cluster_ip: Str = "clusterIP",
        cluster_ips: Vec<Str> = "clusterIPs",
        /// `None` (the default) or `ClientIP`.
        session_affinity: Str = "sessionAffinity",
        session_affinity_config: Option<SessionAffinityConfig> = "sessionAffinityConfig",
        publish_not_ready_addresses: bool = "publishNotReadyAddresses",
    } preserved {
        /// Whether a `LoadBalancer` service gets node ports. Defaults to true.
        allocate_load_balancer_node_ports: bool = "allocateLoadBalancerNodePorts",
        external_ips: Vec<Str> = "externalIPs",
        external_name: Str = "externalName",
        /// `Cluster` (the default) or `Local`.
        external_traffic_policy: Str = "externalTrafficPolicy",
        health_check_node_port: i32 = "healthCheckNodePort",
        /// `Cluster` (the default) or `Local`.
        internal_traffic_policy: Str = "internalTrafficPolicy",
        load_balancer_class: Str = "loadBalancerClass",
        load_balancer_source_ranges: Vec<Str> = "loadBalancerSourceRanges",
    }

    /// The settings of session affinity.
    pub struct SessionAffinityConfig {
        client_ip: Option<ClientIpConfig> = "clientIP",
    }

    /// Duration of client affinity.
    pub struct ClientIpConfig {
        /// Defaults to 10800 (three hours).
        timeout_seconds: Option<i32> = "timeoutSeconds",
    }

    /// One port of a service.
    pub struct ServicePort {
        name: Str = "name",
        protocol: Protocol = "protocol",
        /// The application protocol. With `http`, keep-alive connections can be closed while an
        /// endpoint drains.
        app_protocol: Option<Str> = "appProtocol",
        port: i32 = "port",
        /// The port number or name on the pods. Defaults to `port`.
        target_port: Option<IntOrString> = "targetPort",
        /// The port on every host, for a NodePort service. 0 means that the server assigns one, or that there is none.
        node_port: i32 = "nodePort",
    }

    /// The observed state of a Service.
    pub struct ServiceStatus {
        conditions: Vec<Condition> = "conditions",
    } preserved {
        load_balancer: LoadBalancerStatus = "loadBalancer",
    }

    /// Endpoints of a service, at most 100 per slice.
    pub struct EndpointSlice[Kind::EndpointSlice] {
        metadata: ObjectMeta = "metadata",
        address_type: Str = "addressType",
        endpoints: Vec<Endpoint> = "endpoints",
        ports: Vec<EndpointPort> = "ports",
    }

    /// One endpoint.
    pub struct Endpoint {
        addresses: Vec<Str> = "addresses",
        conditions: EndpointConditions = "conditions",
        /// The host name under the service's name.
        hostname: Option<Str> = "hostname",
        target_ref: Option<ObjectReference> = "targetRef",
        node_name: Option<Str> = "nodeName",
    }

    /// Readiness of an endpoint.
    pub struct EndpointConditions {
        /// True if it is ready and not terminating.
        ready: Option<bool> = "ready",
        /// True if it is ready, even while terminating.
        serving: Option<bool> = "serving",
        terminating: Option<bool> = "terminating",
    }

    /// A port of the endpoints in a slice.
    pub struct EndpointPort {
        name: Option<Str> = "name",
        protocol: Protocol = "protocol",
        port: Option<i32> = "port",
        app_protocol: Option<Str> = "appProtocol",
    }

    /// Legacy endpoints: one object per service.
    pub struct Endpoints[Kind::Endpoints] {
        metadata: ObjectMeta = "metadata",
        subsets: Vec<EndpointSubset> = "subsets",
    }

    /// Addresses with the same ports.
    pub struct EndpointSubset {
        addresses: Vec<EndpointAddress> = "addresses",
        not_ready_addresses: Vec<EndpointAddress> = "notReadyAddresses",
        ports: Vec<EndpointPort> = "ports",
    }

    /// One address of a subset.
    pub struct EndpointAddress {
        ip: Str = "ip",
        hostname: Str = "hostname",
        node_name: Option<Str> = "nodeName",
        target_ref: Option<ObjectReference> = "targetRef",
    }
}

impl ServiceSpec {
    /// Returns `externalIPs`, which is empty by default.
    pub fn external_ips(&self) -> &[Str] {
        self.external_ips.as_slice()
    }

    /// Returns `healthCheckNodePort`, or 0 if there is none.
    pub fn health_check_node_port(&self) -> i32 {
        self.health_check_node_port.get().copied().unwrap_or(0)
    }
}

impl Service {
    /// Returns whether this is a `NodePort` service.
    pub fn is_node_port(&self) -> bool {
        self.spec.kind == "NodePort"
    }

    /// Returns whether this is a `LoadBalancer` service.
    pub fn is_load_balancer(&self) -> bool {
        self.spec.kind == "LoadBalancer"
    }

    /// Returns whether the service may have ports on the hosts.
    pub fn has_node_ports(&self) -> bool {
        self.is_node_port() || self.is_load_balancer()
    }

    /// Returns whether the hosts act as the service's load balancer. A service with a `loadBalancerClass` belongs to
    /// another implementation.
    pub fn is_balanced_by_hosts(&self) -> bool {
        self.is_load_balancer() && self.spec.load_balancer_class.get().is_none()
    }

    /// Returns whether clients in the cluster reach only the endpoints on their own node.
    pub fn is_local_internally(&self) -> bool {
        self.spec.internal_traffic_policy.as_str() == "Local"
    }

    /// Returns whether outside clients reach only the endpoints on the node that they connect to.
    pub fn is_local_externally(&self) -> bool {
        self.spec.external_traffic_policy.as_str() == "Local"
    }

    /// Returns whether the service has a port on which each node reports whether it has endpoints.
    pub fn needs_health_check_port(&self) -> bool {
        self.is_load_balancer() && self.is_local_externally()
    }

    /// Returns the clients that the load balancer admits, according to `loadBalancerSourceRanges` or the older
    /// annotation.
    #[doc(hidden)]
    pub fn admitted_clients(&self) -> AddressSet {
        let field = self.spec.load_balancer_source_ranges.as_slice();
        match self.metadata.annotations.get("service.beta.kubernetes.io/load-balancer-source-ranges") {
            _ if !field.is_empty() => field.iter().filter_map(|range| parse_cidr(range)).collect(),
            Some(ranges) if !ranges.trim().is_empty() => ranges.split(',').filter_map(parse_cidr).collect(),
            _ => AddressSet::all(),
        }
    }

    /// Returns an `ExternalName` service's target, without the trailing dot.
    pub fn external_name(&self) -> Option<String> {
        let name = (self.spec.kind == "ExternalName").then(|| self.spec.external_name.as_str())?;
        Some(name.strip_suffix('.').unwrap_or(name).into())
    }

    /// Returns a spec field that the struct does not model, or null if it is absent.
    pub fn spec_field(&self, name: &str) -> Value {
        self.spec.extra.parse(name)
    }

    /// Returns whether the service is headless.
    pub fn is_headless(&self) -> bool {
        self.spec.cluster_ip == "None"
    }
}
