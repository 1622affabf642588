//! The names of a service, and the names that its containers resolve.

use super::{Kind, Pod, push};
use crate::translate::names::dns_label;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use steersman_domain::compose::{ALIASES, STABLE_ADDRESS};
use steersman_domain::names::{label, subdomain};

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
            None | Some("" | "bridge" | "default") => self.add_names(),
            Some("host") => {
                self.spec["hostNetwork"] = json!(true);
                if service.hostname.is_some() {
                    self.warn("hostname", "hostname has no effect in the network of the host: remove it");
                }
            }
            Some("none") => {
                self.add_hostname();
            }
            Some(mode) if mode.contains(':') => self.refuse_shared_namespace("network_mode"),
            Some(mode) => self.refuse("network_mode", format!("{mode} is no network_mode: list it in `networks`")),
        }
    }

    /// Adds the Service by which the other containers find this one.
    fn add_names(&mut self) {
        let service = self.service;
        let hostname = self.add_hostname();
        let names = self.names();
        let own = others_than(&names, &hostname);
        if !own.is_empty() {
            self.annotate(ALIASES, own);
        }
        let mut manifest = json!({
            "metadata": {"annotations": {STABLE_ADDRESS: "true"}},
            "spec": {"clusterIP": "None", "publishNotReadyAddresses": true},
        });
        let aliases = others_than(&names, &self.name);
        if !aliases.is_empty() {
            manifest["metadata"]["annotations"][ALIASES] = json!(aliases);
        }
        self.add_service(&service.keys.place, &self.name.clone(), manifest);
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
        for link in project.services.values().flat_map(|other| &other.links) {
            if let Some((linked, alias)) = link.split_once(':')
                && linked == key
            {
                written.push(alias.to_owned());
            }
        }

        let mut names = BTreeSet::new();
        for name in written {
            if name.split('.').all(is_alias_part) {
                names.insert(name.to_ascii_lowercase());
            } else {
                let message =
                    format!("{name:?} is no name in the DNS: use up to 63 letters, digits, `-` and `_` between dots");
                self.report.warn(&service.keys.place, message);
            }
        }
        names
    }

    /// Sets the host name, and returns it. The result is empty if each pod has its own name as the host name.
    fn add_hostname(&mut self) -> String {
        let service = self.service;
        let is_numbered = self.kind() == Kind::StatefulSet;
        let hostname = match service.hostname.as_deref().filter(|hostname| !hostname.is_empty()) {
            // Programs tell their replicas apart by the host name.
            None if is_numbered || self.has_several_replicas() => return String::new(),
            None => self.name.clone(),
            Some(hostname) if subdomain(hostname).is_ok() => hostname.to_owned(),
            Some(hostname) => {
                let valid = dns_label(hostname);
                let rule = "use lower-case letters, digits, `-` and `.`";
                self.warn("hostname", format!("the container has the host name {valid}: {rule}"));
                valid
            }
        };
        // A StatefulSet replaces `hostname` by the name of the pod.
        let field = if is_numbered || label(&hostname).is_err() { "hostnameOverride" } else { "hostname" };
        self.spec[field] = json!(hostname);
        hostname
    }

    fn add_extra_hosts(&mut self) {
        let service = self.service;
        let mut by_address: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for (name, addresses) in &service.extra_hosts {
            let name = name.to_ascii_lowercase();
            for address in addresses {
                let address = if address == "host-gateway" { HOST_GATEWAY } else { address.as_str() };
                if subdomain(&name).is_ok() && address.parse::<IpAddr>().is_ok() {
                    by_address.entry(address).or_default().push(name.clone());
                } else {
                    let rule = "write a name of letters, digits, `-` and `.`, and an IP address or host-gateway";
                    self.refuse("extra_hosts", format!("{name}={address} is not valid: {rule}"));
                }
            }
        }
        for (address, names) in by_address {
            push(&mut self.spec["hostAliases"], json!({"ip": address, "hostnames": names}));
        }
    }

    fn add_resolver(&mut self) {
        let service = self.service;
        if self.has_host_network() {
            self.add_name_servers();
        } else if !service.dns.is_empty() {
            // In Docker, these servers get only the names that are no services. As further servers of the pod, they
            // would also be asked for services, and musl takes the first response.
            let remedy = "list the servers as `forwarders` in the ConfigMap kube-system/steersman-dns";
            self.warn("dns", format!("dns has no effect, since the cluster asks the resolvers of the host: {remedy}"));
        }
        // A single dot stands for no domain.
        for domain in service.dns_search.iter().filter(|domain| !matches!(domain.as_str(), "" | ".")) {
            push(&mut self.spec["dnsConfig"]["searches"], json!(domain));
        }
        for option in &service.dns_opt {
            let option = match option.split_once(':') {
                Some((name, value)) => json!({"name": name, "value": value}),
                None => json!({"name": option}),
            };
            push(&mut self.spec["dnsConfig"]["options"], option);
        }
    }

    /// Replaces the resolvers of the host, for a pod that does not use the cluster's DNS.
    fn add_name_servers(&mut self) {
        let service = self.service;
        if service.dns.len() > MAX_NAME_SERVERS {
            self.warn("dns", format!("only the first {MAX_NAME_SERVERS} servers are asked: remove the others"));
        }
        for server in service.dns.iter().take(MAX_NAME_SERVERS) {
            if server.parse::<IpAddr>().is_err() {
                self.refuse("dns", format!("{server:?} is no name server: write an IP address"));
            }
            self.spec["dnsPolicy"] = json!("None");
            push(&mut self.spec["dnsConfig"]["nameservers"], json!(server));
        }
    }
}

fn is_alias_part(part: &str) -> bool {
    (1..=63).contains(&part.len()) && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
}

/// Returns the names beside one, separated by commas.
fn others_than(names: &BTreeSet<String>, own: &str) -> String {
    names.iter().map(String::as_str).filter(|name| *name != own).collect::<Vec<_>>().join(",")
}
