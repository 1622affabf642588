//! The kernel settings that a node lets pods change. Source of the rules: the kubelet's package `sysctl`.

use std::fmt;
use std::str::FromStr;
use steersman_domain::compose::{PROJECT_LABEL, is_sysctl_of_own_network};
use steersman_domain::{Pod, Str};

/// Sysctls that affect only the namespaces of a pod, as the kubelet allows them by default.
const SAFE_SYSCTLS: [&str; 14] = [
    "kernel.shm_rmid_forced",
    "net.ipv4.ip_local_port_range",
    "net.ipv4.ip_local_reserved_ports",
    "net.ipv4.ip_unprivileged_port_start",
    "net.ipv4.ping_group_range",
    "net.ipv4.tcp_fin_timeout",
    "net.ipv4.tcp_keepalive_intvl",
    "net.ipv4.tcp_keepalive_probes",
    "net.ipv4.tcp_keepalive_time",
    "net.ipv4.tcp_notsent_lowat",
    "net.ipv4.tcp_rmem",
    "net.ipv4.tcp_slow_start_after_idle",
    "net.ipv4.tcp_syncookies",
    "net.ipv4.tcp_wmem",
];

/// The sysctls of which each pod has its own, for messages.
const NAMESPACED: &str = "net.*, kernel.shm*, kernel.msg*, kernel.sem and fs.mqueue.*";

/// The namespace of the kernel that holds a sysctl.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Namespace {
    Network,
    Ipc,
}

impl Namespace {
    /// Returns `None` for a sysctl of the whole host.
    fn of(name: &str) -> Option<Self> {
        if name.starts_with("net.") {
            return Some(Namespace::Network);
        }
        let is_ipc = ["kernel.shm", "kernel.msg", "fs.mqueue."].iter().any(|prefix| name.starts_with(prefix));
        (is_ipc || name == "kernel.sem").then_some(Namespace::Ipc)
    }
}

/// An unsafe sysctl that a node allows its pods, such as `net.ipv4.ip_forward`, or a group of them, such as
/// `net.core.*`. It must belong to the network or the IPC namespace of a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AllowedSysctl(String);

/// The reason why a text is no [`AllowedSysctl`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidSysctl {
    /// It is neither a name nor a prefix with `*`.
    #[error("expected a sysctl name, or a prefix followed by `*`, such as net.ipv4.ip_forward or net.core.*")]
    Syntax,
    /// It would let pods change their host.
    #[error("this sysctl applies to the whole host: only {NAMESPACED} can be set per pod")]
    NotNamespaced,
}

impl FromStr for AllowedSysctl {
    type Err = InvalidSysctl;

    fn from_str(text: &str) -> Result<Self, InvalidSysctl> {
        let pattern = text.trim().replace('/', ".");
        let name = pattern.strip_suffix('*').unwrap_or(&pattern);
        let has_valid_letters = name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'_' | b'-'));
        if !has_valid_letters || pattern.split('.').any(str::is_empty) {
            return Err(InvalidSysctl::Syntax);
        }
        Namespace::of(name).ok_or(InvalidSysctl::NotNamespaced)?;
        Ok(AllowedSysctl(pattern))
    }
}

impl fmt::Display for AllowedSysctl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl AllowedSysctl {
    fn matches(&self, name: &str) -> bool {
        match self.0.strip_suffix('*') {
            Some(prefix) => name.starts_with(prefix),
            None => name == self.0,
        }
    }
}

/// The reason why a node refuses a sysctl of a pod. Each variant has its name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ForbiddenSysctl {
    /// No setting can allow it.
    #[error(
        "forbidden sysctl {0:?}: it applies to the whole host, so set it on the host, and use only {NAMESPACED} \
        in pods"
    )]
    NotNamespaced(String),
    /// The node could allow it.
    #[error("forbidden sysctl {0:?}: the node needs --allowed-unsafe-sysctls={0}")]
    NotAllowed(String),
    /// The pod has `hostNetwork` or `hostIPC`.
    #[error(
        "forbidden sysctl {0:?}: the pod shares the sysctl's kernel namespace with the host (hostNetwork or \
        hostIPC)"
    )]
    SharedWithHost(String),
}

/// Returns the names and the values of a pod's sysctls, if the node allows all of them.
pub(super) fn allowed_sysctls(pod: &Pod, allowed: &[AllowedSysctl]) -> Result<Vec<(Str, Str)>, ForbiddenSysctl> {
    let spec = &pod.spec;
    let is_of_project = pod.metadata.labels.contains_key(PROJECT_LABEL);
    let mut sysctls = Vec::new();
    for sysctl in spec.sysctls() {
        let name = sysctl.name.replace('/', ".");
        let is_shared = match Namespace::of(&name) {
            Some(Namespace::Network) => spec.host_network(),
            Some(Namespace::Ipc) => spec.host_ipc(),
            None => return Err(ForbiddenSysctl::NotNamespaced(name)),
        };
        if is_shared {
            return Err(ForbiddenSysctl::SharedWithHost(name));
        }
        let is_safe = SAFE_SYSCTLS.contains(&name.as_str()) || is_of_project && is_sysctl_of_own_network(&name);
        if !is_safe && !allowed.iter().any(|pattern| pattern.matches(&name)) {
            return Err(ForbiddenSysctl::NotAllowed(name));
        }
        sysctls.push((name.into(), sysctl.value.clone()));
    }
    Ok(sysctls)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_sysctls_of_a_namespace_can_be_allowed() {
        for text in ["net.*", "net.ipv4.ip_forward", " net/core/* ", "kernel.msg*", "kernel.sem", "fs.mqueue.*"] {
            assert!(text.parse::<AllowedSysctl>().is_ok(), "{text}");
        }
        for text in ["*", "kernel.*", "vm.max_map_count", "fs.*", "network.x"] {
            assert_eq!(text.parse::<AllowedSysctl>(), Err(InvalidSysctl::NotNamespaced), "{text}");
        }
        for text in ["", "net.", "net..a", "net.*.a", "net.a=1", "Net.a"] {
            assert_eq!(text.parse::<AllowedSysctl>(), Err(InvalidSysctl::Syntax), "{text}");
        }
    }

    #[test]
    fn a_node_allows_the_names_and_the_groups_that_it_lists() {
        let allowed = ["net.ipv4.ip_forward", "kernel.msg*"].map(|text| text.parse::<AllowedSysctl>().unwrap());
        let check = |name: &str, host_ipc: bool| {
            let spec = json!({"hostIPC": host_ipc, "securityContext": {"sysctls": [{"name": name, "value": "1"}]}});
            allowed_sysctls(&serde_json::from_value(json!({"spec": spec})).unwrap(), &allowed)
                .map(|sysctls| sysctls.len())
        };
        assert_eq!(check("net/ipv4/ip_forward", true), Ok(1));
        assert_eq!(check("kernel.msgmax", false), Ok(1));
        assert!(matches!(check("kernel.msgmax", true), Err(ForbiddenSysctl::SharedWithHost(_))));
        assert!(matches!(check("net.ipv4.ip_forward_use_pmtu", false), Err(ForbiddenSysctl::NotAllowed(_))));
    }

    #[test]
    fn the_pod_of_a_project_may_set_those_of_its_own_network() {
        let check = |name: &str| {
            let spec = json!({"securityContext": {"sysctls": [{"name": name, "value": "1"}]}});
            let pod = json!({"metadata": {"labels": {PROJECT_LABEL: "vpn"}}, "spec": spec});
            allowed_sysctls(&serde_json::from_value(pod).unwrap(), &[]).is_ok()
        };
        assert!(check("net.ipv4.conf.all.src_valid_mark") && check("net.core.somaxconn"));
        assert!(!check("net.core.rmem_max") && !check("kernel.msgmax"));
    }
}
