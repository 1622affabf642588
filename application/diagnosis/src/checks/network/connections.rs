//! Lines of a log about a name that does not resolve, or about a connection that fails.

use super::reachability;
use crate::facts::addresses::{Address, evident_addresses, port_in, possible_addresses};
use crate::facts::calls::Call;
use crate::facts::{addresses, blame, calls, peers};
use crate::finding::{Finding, named};
use crate::logs::lines::{is_failed_connection, is_failed_lookup, is_information};
use crate::reader::Collection;
use crate::view::View;
use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use steersman_domain::compose::PROJECT_LABEL;
use steersman_domain::{Key, Kind, ObjectMeta, Pod};

/// The words that programming languages put in place of a value that is not set.
const UNSET_VALUES: &[&str] = &["undefined", "null", "none", "nil"];

/// The texts that reports of a failed lookup put directly before the name.
const BEFORE_HOST: &[&str] = &[
    "lookup ",
    "ENOTFOUND ",
    "host name \"",
    "bad address '",
    "upstream \"",
    "resolve host: ",
    "resolve '",
    "can't find ",
    "UnknownHostException: ",
    "EAI_AGAIN ",
    "host='",
];

fn is_loopback(address: Address<'_>) -> bool {
    matches!(address.host, "localhost" | "127.0.0.1")
}

/// Returns whether an address is one that a node gives to the name of a headless Service. Only that node knows which.
fn is_stand_in(address: Address<'_>) -> bool {
    address.host.parse::<Ipv4Addr>().is_ok_and(|ip| matches!(ip.octets(), [127, 96..128, _, _]))
}

/// Returns whether a line of a log speaks of a call: by the name or the address of the Service, or by its port after the
/// address of a pod.
fn appears_in(call: Call<'_>, line: &str) -> bool {
    possible_addresses(line).any(|address| {
        let is_of_pod = address.is_ip() && !is_loopback(address) && call.port.is_some() && address.port == call.port;
        address.host.split('.').next() == Some(call.service.metadata.name.as_str())
            || address.host == call.service.spec.cluster_ip
            || is_of_pod
    })
}

/// Returns the host name that a line of a log reports as unknown.
fn unknown_host<'t>(configured: &[Address<'t>], line: &'t str) -> Option<&'t str> {
    for known in configured {
        // A resolver may report the name with a search domain after it.
        let with_domain = format!("{}.", known.host);
        if possible_addresses(line).any(|address| address.host == known.host || address.host.starts_with(&with_domain))
        {
            return Some(known.host);
        }
    }
    for text in BEFORE_HOST {
        if let Some((_, rest)) = line.split_once(text)
            && let Some(address) = possible_addresses(rest).next()
            && rest.starts_with(address.host)
            && !matches!(address.host, "address" | "failed" | "for" | "of")
        {
            return Some(address.host);
        }
    }
    evident_addresses(line).into_iter().find(|address| !address.is_ip()).map(|address| address.host)
}

/// Explains a line of a pod's log about a failed connection. Each cause is an error, since the pod is known to fail
/// because of it.
pub(crate) fn failed_connection(view: &View<'_>, pod: &Pod, line: &str) -> Vec<Finding> {
    if !is_failed_connection(line) {
        return Vec::new();
    }
    let logged = evident_addresses(line);
    let mut calls = calls::calls_of(view, pod, &addresses::configured_addresses(view, pod));
    // Many libraries do not say which connection has failed.
    if !logged.is_empty() || calls.iter().any(|call| appears_in(*call, line)) {
        calls.retain(|call| appears_in(*call, line));
    }
    if let [call] = &mut calls[..] {
        call.port = call.port.or_else(|| port_in(line));
    }
    // The address may come from a Secret, or from the program itself.
    calls.extend(calls::calls_of(view, pod, &logged));
    if calls.is_empty()
        && let Some(address) = logged.iter().find(|address| is_stand_in(**address))
        && let [service] = calls::called_by(view, pod, &[])[..]
    {
        calls.push(Call { service, port: address.port });
    }
    let obstacles = calls.into_iter().flat_map(|call| reachability::obstacles(view, pod, call));
    obstacles.map(Finding::into_error).collect()
}

/// Explains a line of a pod's log about a name that does not resolve. The name means a Service that does not exist
/// or has no address, or the pod cannot reach the name server.
pub(crate) fn failed_lookup(view: &View<'_>, pod: &Pod, line: &str) -> Vec<Finding> {
    if !is_failed_lookup(line) {
        return Vec::new();
    }
    let configured = addresses::configured_addresses(view, pod);
    let mut calls = if let Some(host) = unknown_host(&configured, line).or_else(|| only_missing(view, pod, &configured))
    {
        // A program that handles the errors of others quotes their names.
        if is_information(line) && configured.iter().all(|address| address.host != host) {
            return Vec::new();
        }
        if let Some(finding) = missing_service(view, pod, host) {
            return vec![finding];
        }
        calls::calls_of(view, pod, &[Address { host, port: None }])
    } else {
        calls::calls_of(view, pod, &configured)
    };
    if !calls.is_empty()
        && let Some(finding) = foreign_resolver(view, pod)
    {
        return vec![finding];
    }
    // The name of a headless Service exists only while it has a ready pod.
    calls.retain(|call| call.service.is_headless() && !calls::has_ready_pod(view, call.service));
    calls.extend(calls::name_server(view));
    calls.into_iter().flat_map(|call| reachability::obstacles(view, pod, call)).map(Finding::into_error).collect()
}

/// Returns the only configured hostname that does not exist. A line that mentions no name must mean that one.
fn only_missing<'t>(view: &View<'_>, pod: &Pod, configured: &[Address<'t>]) -> Option<&'t str> {
    let hosts = BTreeSet::from_iter(configured.iter().map(|address| address.host));
    let mut missing = hosts.into_iter().filter(|host| missing_service(view, pod, host).is_some());
    if let (Some(host), None) = (missing.next(), missing.next()) { Some(host) } else { None }
}

/// Explains a pod that cannot resolve the name of a Service because it asks another name server.
fn foreign_resolver(view: &View<'_>, pod: &Pod) -> Option<Finding> {
    let on_host = pod.spec.host_network();
    let setting = match pod.spec.dns_policy.as_str() {
        policy @ ("Default" | "None") => format!("its dnsPolicy is {policy}"),
        "" | "ClusterFirst" if on_host => "it sets hostNetwork, so it uses its node's name server".to_owned(),
        _ => return None,
    };
    let policy = if on_host { "ClusterFirstWithHostNet" } else { "ClusterFirst" };
    let cause = format!("the pod cannot resolve the names of Services, because {setting}");
    let finding = blame::of_pod(view, pod, "DNSPolicy", cause);
    Some(finding.remedy(format!("Set dnsPolicy: {policy}.")))
}

fn missing_service(view: &View<'_>, pod: &Pod, host: &str) -> Option<Finding> {
    if peers::is_alias(view, pod, host) {
        return None;
    }
    let need = format!("{} looks up {host}", named(&view.workload(pod)));
    let key = calls::service_key(view, &pod.metadata.namespace, host)?;
    let finding = blame::template(view, view.missing(&key, &need)?, pod);
    if UNSET_VALUES.contains(&host) {
        return Some(finding.remedy(
            "Programs use this name as a placeholder when a setting is missing. Set the address that \
                 the program should call.",
        ));
    }
    // A Service of that name elsewhere may be another stage of the same application, with other data.
    if is_of_project(&pod.metadata) || host.contains('.') || finding.remedy.starts_with("Did you mean") {
        return Some(finding);
    }
    let all = view.peek_all(&Key::new(Kind::Service, "", ""));
    view.spend(&pod.metadata.namespace, all.len());
    let mut namesakes =
        all.into_iter().map(|service| service.meta()).filter(|it| it.name == key.name && !is_of_project(it));
    let (Some(namesake), None) = (namesakes.next(), namesakes.next()) else { return Some(finding) };
    // A namespace with a workload like the caller surely is another stage.
    let caller = view.workload(pod);
    if view.peek(&Collection::of(&caller).within(&namesake.namespace).key_of(&caller.name)).is_some() {
        return Some(finding);
    }
    let question = format!("Or did you mean the Service of that name in the namespace {}?", namesake.namespace);
    Some(finding.remedy(format!("Create {} in the namespace {}. {question}", named(&key), key.namespace)))
}

fn is_of_project(metadata: &ObjectMeta) -> bool {
    metadata.labels.contains_key(PROJECT_LABEL)
}
