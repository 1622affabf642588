//! The Services that a pod calls.

use super::addresses;
use super::addresses::Address;
use crate::view::View;
use std::collections::BTreeSet;
use steersman_domain::compose::{DEPENDS_ON, Dependency, is_stopped, items};
use steersman_domain::{DNS_SERVICE, Key, Kind, Namespace, Pod, Resource as _, Service};

/// Returns whether a pod serves a Service. A pod that is stopped on request keeps its condition `Ready`.
pub(crate) fn has_ready_pod(view: &View<'_>, service: &Service) -> bool {
    let pods = view.selected(&service.metadata.namespace, &service.spec.selector);
    pods.iter().any(|pod| pod.is_ready() && !is_stopped(pod))
}

const DNS_PORT: u16 = 53;

/// A Service that a pod calls.
#[derive(Clone, Copy)]
pub(crate) struct Call<'a> {
    pub(crate) service: &'a Service,
    /// The port of the Service, if the pod names one.
    pub(crate) port: Option<u16>,
}

/// Returns the Services that some texts of a pod name, and then those that its configuration names, or that it
/// waits for.
pub(crate) fn called_by<'a>(view: &View<'a>, pod: &Pod, texts: &[&str]) -> Vec<&'a Service> {
    let mut addresses: Vec<Address<'_>> = texts.iter().flat_map(|text| addresses::evident_addresses(text)).collect();
    addresses.extend(addresses::configured_addresses(view, pod));
    let dependencies = items(&pod.metadata, DEPENDS_ON).into_iter().filter_map(Dependency::parse);
    addresses.extend(dependencies.map(|dependency| Address { host: dependency.name, port: None }));
    let mut seen = BTreeSet::new();
    let services = calls_of(view, pod, &addresses).into_iter().map(|call| call.service);
    services.filter(|service| seen.insert(service.key())).collect()
}

pub(crate) fn name_server<'a>(view: &View<'a>) -> Option<Call<'a>> {
    let (namespace, name) = DNS_SERVICE;
    Some(Call { service: view.get(namespace, name)?, port: Some(DNS_PORT) })
}

/// Returns the Service that a host name means to the pods of a namespace, or `None` for a host outside the cluster.
pub(crate) fn service_key(view: &View<'_>, own_namespace: &str, host: &str) -> Option<Key> {
    let labels: Vec<&str> = host.trim_end_matches('.').split('.').collect();
    match labels[..] {
        ["localhost"] => None,

        [name] => Some(Key::new(Kind::Service, own_namespace, name)),
        // The second form is the name of one pod of a headless Service.
        [name, namespace, "svc", ..] | [_, name, namespace, "svc", ..] => {
            Some(Key::new(Kind::Service, namespace, name))
        }
        // Only the existence of the namespace tells db.shop from example.com.
        [name, namespace] if view.get::<Namespace>("", namespace).is_some() => {
            Some(Key::new(Kind::Service, namespace, name))
        }
        _ => None,
    }
}

/// Returns the existing Services that some addresses mean to a pod.
pub(crate) fn calls_of<'a>(view: &View<'a>, pod: &Pod, addresses: &[Address<'_>]) -> Vec<Call<'a>> {
    let namespace = &pod.metadata.namespace;
    let mut calls = Vec::new();
    for address in addresses {
        let service = if address.is_ip() {
            let services = view.all::<Service>(namespace);
            let of_service = services.into_iter().find(|service| service.spec.cluster_ip == address.host);
            of_service.or_else(|| headless_service_at(view, pod, address.host))
        } else {
            service_key(view, namespace, address.host).and_then(|key| view.get(&key.namespace, &key.name))
        };
        calls.extend(service.map(|service| Call { service, port: address.port }));
    }
    calls
}

/// Returns the headless Service of another pod of the namespace, whose name has led a client to its address.
fn headless_service_at<'a>(view: &View<'a>, client: &Pod, ip: &str) -> Option<&'a Service> {
    let namespace = &client.metadata.namespace;
    let server = view
        .all::<Pod>(namespace)
        .into_iter()
        .find(|pod| has_address(pod, ip))
        .filter(|pod| pod.key() != client.key())?;
    let services = view.services_of(server).into_iter();
    services.filter_map(|key| view.get::<Service>(namespace, &key.name)).find(|service| service.is_headless())
}

/// Returns whether an IP address belongs to a pod itself, and not to its host or to a later pod.
fn has_address(pod: &Pod, ip: &str) -> bool {
    pod.status.pod_ip == ip && !pod.is_terminal() && !pod.spec.host_network()
}
