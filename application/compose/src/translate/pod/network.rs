//! The names of a service, and the names that its containers resolve.

use super::{Kind, Pod, distinct};
use crate::translate::names::dns_label;
use crate::translate::one_off::is_one_off;
use crate::translate::policies;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use steersman_domain::compose::{
    ALIASES, CONTAINER_NAMES, DOMAIN_NAME, EXTRA_HOSTS, NETWORKS, STABLE_ADDRESS, is_host_name,
};
use steersman_domain::names::{label, subdomain};
use steersman_domain::{HostAlias, PodDnsConfig, PodDnsConfigOption, Preserved, ServiceSpec, Shared, Str};

/// The address at which containers reach 127.0.0.1 of their host.
const HOST_GATEWAY: &str = "169.254.1.1";
/// The limit of the API, and of the C library.
const MAX_NAME_SERVERS: usize = 3;

impl Pod<'_> {
    pub(super) fn has_host_network(&self) -> bool {
        self.service.network_mode.as_deref() == Some("host")
    }

    pub(super) fn add_network(&mut self) {
        let service = self.service;
        self.add_extra_hosts();
        self.add_resolver();
        match service.network_mode.as_deref() {
            // The names of its service belong to the other containers.
            None | Some("" | "bridge" | "default") if is_one_off(service) => {
                self.add_hostname();
            }
            None | Some("" | "bridge" | "default") => self.add_names(),
            Some("host") => {
                self.spec.host_network = Preserved::new(true);
                if service.hostname.is_some() {
                    self.warn("hostname", "hostname has no effect on the host network: remove it");
                }
            }
            Some("none") => {
                self.add_hostname();
            }
            Some(mode) if mode.contains(':') => self.refuse_shared_namespace("network_mode"),
            Some(mode) => self.refuse(
                "network_mode",
                format!("{mode} is not a valid network_mode: to join a network, list it in `networks`"),
            ),
        }
    }

    /// Adds the Service by which the other containers find this one.
    fn add_names(&mut self) {
        let service = self.service;
        let hostname = self.add_hostname();
        let names = self.names();
        let own = others_than(&names, &hostname);
        if !own.is_empty() {
            self.annotate(ALIASES, &own);
        }
        let spec =
            ServiceSpec { cluster_ip: "None".into(), publish_not_ready_addresses: true, ..ServiceSpec::default() };
        let mut object = self.selecting_service(&service.keys.place, &self.name, spec);
        object.annotate(STABLE_ADDRESS, "true");
        let networks = policies::shared_networks(self.project, service).join(",");
        for (key, list) in [(ALIASES, others_than(&names, &self.name)), (NETWORKS, networks)] {
            if !list.is_empty() {
                object.annotate(key, &list);
            }
        }
        let prefix = format!("{}-{}", self.project.name, self.key);
        // The number of a container has to fit too.
        if is_host_name(&format!("{prefix}-9999")) {
            object.annotate(CONTAINER_NAMES, &prefix);
        }
        self.objects.push(object);
    }

    /// Returns all names that Docker's DNS has for the service.
    fn names(&mut self) -> BTreeSet<String> {
        let project = self.project;
        let service = self.service;
        let key = self.key;
        let container_name = service.container_name.clone().unwrap_or_else(|| format!("{}-{key}-1", project.name));
        let mut written = vec![key.to_owned(), self.name.clone(), container_name];
        written.extend(service.hostname.clone().filter(|hostname| !hostname.is_empty()));
        if let Some(domain) = service.domainname.as_deref().filter(|domain| !domain.is_empty()) {
            written.push(format!("{}.{domain}", service.hostname.as_deref().unwrap_or(key)));
        }
        written.extend(service.networks.values().flat_map(|attachment| attachment.aliases.clone()));
        let linked_as = self.context.relations.aliases.get(key).into_iter().flatten();
        written.extend(linked_as.map(|alias| (*alias).to_owned()));

        let mut names = BTreeSet::new();
        for name in written {
            if is_host_name(&name) {
                names.insert(name.to_ascii_lowercase());
            } else {
                let message =
                    format!("{name:?} is not a valid DNS name: use up to 63 letters, digits, `-` and `_` between dots");
                self.report.warn(&service.keys.place, message);
            }
        }
        names
    }

    /// Sets the host name, and returns it. The result is empty if each pod has its own name as the host name.
    fn add_hostname(&mut self) -> String {
        let service = self.service;
        let is_numbered = self.kind() == Kind::StatefulSet;
        self.add_domain_name();
        let hostname = match service.hostname.as_deref().filter(|hostname| !hostname.is_empty()) {
            // Programs tell their replicas apart by the host name.
            None if is_numbered || self.has_several_replicas() => return String::new(),
            None => self.name.clone(),
            Some(hostname) if subdomain(hostname).is_ok() => hostname.to_owned(),
            Some(hostname) => {
                let valid = dns_label(hostname);
                let rule = "use lower-case letters, digits, `-` and `.`";
                self.warn("hostname", format!("the host name is invalid, so {valid} is used instead: {rule}"));
                valid
            }
        };
        // A StatefulSet replaces `hostname` by the name of the pod.
        if is_numbered || label(&hostname).is_err() {
            self.spec.hostname_override = Preserved::new(hostname.as_str().into());
        } else {
            self.spec.hostname = hostname.as_str().into();
        }
        hostname
    }

    fn add_domain_name(&mut self) {
        if let Some(domain) = self.service.domainname.as_deref().filter(|domain| is_host_name(domain)) {
            self.annotate(DOMAIN_NAME, domain);
        }
    }

    fn add_extra_hosts(&mut self) {
        let service = self.service;
        let mut by_address: BTreeMap<&str, Vec<Str>> = BTreeMap::new();
        let mut with_underscores = Vec::new();
        for (name, addresses) in &service.extra_hosts {
            let name = name.to_ascii_lowercase();
            for address in addresses {
                let address = if address == "host-gateway" { HOST_GATEWAY } else { address.as_str() };
                if !is_host_name(&name) || address.parse::<IpAddr>().is_err() {
                    let rule = "write a name of letters, digits, `-`, `_` and `.`, and an IP address or host-gateway";
                    self.refuse("extra_hosts", format!("{name}={address} is not valid: {rule}"));
                } else if subdomain(&name).is_ok() {
                    by_address.entry(address).or_default().push(name.as_str().into());
                } else {
                    with_underscores.push(format!("{name}={address}"));
                }
            }
        }
        for (address, hostnames) in by_address {
            self.spec.host_aliases.push(HostAlias { ip: address.into(), hostnames, ..HostAlias::default() });
        }
        if !with_underscores.is_empty() {
            self.annotate(EXTRA_HOSTS, &with_underscores.join(","));
        }
    }

    fn resolver(&mut self) -> &mut PodDnsConfig {
        Shared::make_mut(self.spec.dns_config.get_or_insert_default())
    }

    fn add_resolver(&mut self) {
        let service = self.service;
        if self.has_host_network() {
            self.add_name_servers();
        } else if !service.dns.is_empty() {
            // In Docker, these servers get only the names that are no services. As further servers of the pod, they
            // would also be asked for services, and musl takes the first response.
            let remedy = "list the servers as `forwarders` in the ConfigMap kube-system/steersman-dns";
            self.warn("dns", format!("dns has no effect, since the cluster uses the host's resolvers: {remedy}"));
        }
        // A single dot stands for no domain.
        for domain in service.dns_search.iter().filter(|domain| !matches!(domain.as_str(), "" | ".")) {
            self.resolver().searches.push(domain.into());
        }
        for option in &service.dns_opt {
            let (name, value) = match option.split_once(':') {
                Some((name, value)) => (name, Some(value.into())),
                None => (option.as_str(), None),
            };
            self.resolver().options.push(PodDnsConfigOption { name: name.into(), value, ..Default::default() });
        }
    }

    /// Replaces the resolvers of the host, for a pod that does not use the cluster's DNS.
    fn add_name_servers(&mut self) {
        let service = self.service;
        if service.dns.len() > MAX_NAME_SERVERS {
            self.warn("dns", format!("only the first {MAX_NAME_SERVERS} servers are queried: remove the others"));
        }
        for server in distinct(service.dns.iter().take(MAX_NAME_SERVERS)) {
            if server.parse::<IpAddr>().is_err() {
                self.refuse("dns", format!("{server:?} is not a valid name server: use an IP address"));
            }
            self.spec.dns_policy = "None".into();
            self.resolver().nameservers.push(server.into());
        }
    }
}

/// Returns the names beside one, separated by commas.
fn others_than(names: &BTreeSet<String>, own: &str) -> String {
    names.iter().map(String::as_str).filter(|name| *name != own).collect::<Vec<_>>().join(",")
}
