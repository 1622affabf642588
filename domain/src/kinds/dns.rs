//! Pod DNS settings and host names.

use crate::entity::entity;
use crate::{Pod, Str, names};

/// DNS domain of the cluster.
pub const CLUSTER_DOMAIN: &str = "cluster.local";

/// Namespace and name of the cluster's DNS service.
pub const DNS_SERVICE: (&str, &str) = ("kube-system", "kube-dns");

/// Maximum length of a host name in Linux, in bytes.
pub const MAX_HOST_NAME_BYTES: usize = 64;

entity! {
    /// Additional DNS settings of a pod.
    pub struct PodDnsConfig {
        nameservers: Vec<Str> = "nameservers",
        searches: Vec<Str> = "searches",
        options: Vec<PodDnsConfigOption> = "options",
    }

    /// A resolver option.
    pub struct PodDnsConfigOption {
        name: Str = "name",
        value: Option<Str> = "value",
    }

    /// Additional host names for an address, visible only to the pod.
    pub struct HostAlias {
        ip: Str = "ip",
        hostnames: Vec<Str> = "hostnames",
    }
}

impl Pod {
    /// Returns `hostnameOverride` if it is valid. A stored pod may have a value that was never validated.
    fn overridden_hostname(&self) -> Option<Str> {
        let spec = &self.spec;
        let name = spec.hostname_override.get()?;
        let is_allowed = spec.set_hostname_as_fqdn != Some(true) && !spec.host_network();
        (is_allowed && names::subdomain(name).is_ok()).then(|| name.clone())
    }

    /// Returns the pod's host name, truncated to the maximum length. Uses `hostnameOverride`, then `hostname`, then the
    /// object name.
    pub fn hostname(&self) -> Str {
        let own = if self.spec.hostname.is_empty() { &self.metadata.name } else { &self.spec.hostname };
        let name = self.overridden_hostname().unwrap_or_else(|| own.clone());
        let cut: String = name.chars().take(MAX_HOST_NAME_BYTES - 1).collect();
        cut.trim_end_matches(['-', '.']).into()
    }

    /// Returns the pod's fully qualified domain name, if it has one under a service.
    pub fn full_name(&self) -> Option<String> {
        let spec = &self.spec;
        let namespace = &self.metadata.namespace;
        let has_subdomain = !spec.subdomain.is_empty() && self.overridden_hostname().is_none();
        has_subdomain.then(|| format!("{}.{}.{namespace}.svc.{CLUSTER_DOMAIN}", self.hostname(), spec.subdomain))
    }
}
