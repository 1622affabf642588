//! Decides which containers can reach the programs on their host's loopback interface.

use super::{NO_HOST_LOOPBACK, is_private_to_host, seen_from_host};
use crate::Pod;
use crate::compose::{EXTRA_HOSTS, extra_host, items};
use std::net::{IpAddr, SocketAddrV4};

/// On a pod, with the value `true`: its containers can reach the programs that listen on their host's loopback
/// interface. Pod Security and `--no-host-loopback` override it.
pub const HOST_LOOPBACK: &str = "steersman.io/host-loopback";

/// A pod's access to its host's loopback interface.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum HostLoopback {
    /// The pod can reach every port. This is the default for a stored sandbox that does not record its access.
    #[default]
    Open,
    /// The pod can only reach the host's resolver and the API.
    Closed {
        /// The API's port, if the node reaches the API on the loopback interface.
        api_port: Option<u16>,
    },
}

impl HostLoopback {
    /// Returns the access of a pod that has its own network. The pod opts in with [`HOST_LOOPBACK`], or by giving the
    /// host's address a name, as `extra_hosts: [name:host-gateway]` does.
    pub fn of(pod: &Pod, api_port: Option<u16>) -> Self {
        let annotations = &pod.metadata.annotations;
        let is_requested = annotations.get(HOST_LOOPBACK).is_some_and(|value| value == "true") || has_host_alias(pod);
        if is_requested && !annotations.contains_key(NO_HOST_LOOPBACK) {
            HostLoopback::Open
        } else {
            HostLoopback::Closed { api_port }
        }
    }

    /// Returns whether the pod is blocked from connecting to `to`, which is the destination as its containers see it.
    /// `is_resolver` returns whether an address is one of the host's DNS resolvers.
    pub fn blocks(self, to: SocketAddrV4, is_resolver: impl FnOnce(SocketAddrV4) -> bool) -> bool {
        let HostLoopback::Closed { api_port } = self else { return false };
        let on_host = SocketAddrV4::new(seen_from_host(*to.ip()), to.port());
        // The host treats a connection to 0.0.0.0 as one to 127.0.0.1.
        let is_on_loopback = is_private_to_host(*on_host.ip()) || to.ip().is_unspecified();
        // A pod with `dnsPolicy: Default` queries the host's resolver, which often listens on loopback.
        is_on_loopback && Some(to.port()) != api_port && !is_resolver(on_host)
    }
}

/// Returns whether a pod adds an `/etc/hosts` entry that points to the host's loopback interface.
fn has_host_alias(pod: &Pod) -> bool {
    let aliases = pod.spec.host_aliases.iter().filter_map(|alias| alias.ip.parse().ok());
    let extra = items(&pod.metadata, EXTRA_HOSTS).into_iter().filter_map(extra_host).map(|(_, address)| address);
    aliases.chain(extra).any(|address: IpAddr| matches!(address, IpAddr::V4(ip) if seen_from_host(ip) != ip))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_pod_has_to_opt_in_and_cannot_override_its_namespace() {
        for (annotations, alias, is_open) in [
            (json!({}), "192.0.2.1", false),
            (json!({}), "127.0.0.1", false),
            (json!({}), "169.254.1.1", true),
            (json!({EXTRA_HOSTS: "a_b=192.0.2.1,my_host=169.254.1.1"}), "192.0.2.1", true),
            (json!({HOST_LOOPBACK: "true"}), "192.0.2.1", true),
            (json!({HOST_LOOPBACK: "false"}), "192.0.2.1", false),
            (json!({HOST_LOOPBACK: "true", NO_HOST_LOOPBACK: "true"}), "169.254.1.1", false),
        ] {
            let spec = json!({"hostAliases": [{"ip": alias, "hostnames": ["name"]}]});
            let pod = json!({"metadata": {"annotations": annotations}, "spec": spec});
            let access = HostLoopback::of(&serde_json::from_str(&pod.to_string()).unwrap(), None);
            assert_eq!(access == HostLoopback::Open, is_open, "{pod}");
        }
    }

    #[test]
    fn a_closed_loopback_still_leads_to_the_api_the_resolver_and_the_cluster() {
        let closed = HostLoopback::Closed { api_port: Some(6443) };
        let is_resolver = |address: SocketAddrV4| address.to_string() == "127.0.0.53:53";
        for to in
            ["169.254.1.1:5432", "169.254.1.1:53", "169.254.1.53:80", "127.0.1.1:80", "127.200.0.1:80", "0.0.0.0:80"]
        {
            let to = to.parse().unwrap();
            assert!(closed.blocks(to, is_resolver) && !HostLoopback::Open.blocks(to, is_resolver), "{to}");
        }
        for to in
            ["169.254.1.1:6443", "169.254.1.53:53", "127.64.0.5:80", "127.72.0.5:80", "127.128.0.1:80", "192.0.2.1:80"]
        {
            assert!(!closed.blocks(to.parse().unwrap(), is_resolver), "{to}");
        }
    }
}
