//! The names that Docker's resolver gives to the containers of a Compose project.
//!
//! The response depends on the pod that asks. The proxy therefore passes on the query of a container from a loopback
//! address that stands for that container.

use crate::proxy::ServiceKey;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use steersman_domain::container_network::source_of;

/// A pod of a project, as a client of the server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProjectPod {
    /// The namespace of its project.
    pub namespace: String,
    /// The names of its networks.
    pub networks: Vec<String>,
    /// The name of its project's default network, if it is on no other.
    pub default_network: Option<String>,
    /// The services that it depends on.
    pub dependencies: Vec<String>,
    /// Whether it publishes a port on its host.
    pub has_host_port: bool,
}

/// A service of a project.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProjectService {
    /// The names of the whole service, in lower case.
    pub names: Vec<String>,
    /// The addresses of those names.
    pub addresses: Vec<Ipv4Addr>,
    /// The address of the only pod, if `addresses` has just the stable address. Programs recognize a trusted proxy by it.
    pub source: Option<Ipv4Addr>,
    /// The name and the address of each container.
    pub containers: Vec<(String, Ipv4Addr)>,
    /// The networks that other projects can join.
    pub networks: Vec<String>,
}

impl ProjectService {
    fn all_names(&self) -> impl Iterator<Item = &String> {
        self.names.iter().chain(self.containers.iter().map(|(name, _)| name))
    }

    fn addresses_of(&self, name: &str, source: Option<Ipv4Addr>) -> Vec<Ipv4Addr> {
        match self.containers.iter().find(|(container, _)| container == name) {
            Some((_, address)) => vec![*address],
            None => self.addresses.iter().copied().chain(source).collect(),
        }
    }
}

/// The services of all projects, and the pods of this host that may ask for them.
#[derive(Debug, Default)]
pub struct Projects {
    /// By [`source_of`] their addresses.
    pods: BTreeMap<Ipv4Addr, ProjectPod>,
    services: BTreeMap<ServiceKey, ProjectService>,
    by_name: BTreeMap<String, BTreeSet<ServiceKey>>,
    container_names: BTreeMap<Ipv4Addr, String>,
}

impl Projects {
    /// Sets the pod at an address. `None` stands for a pod of no project.
    pub fn set_pod(&mut self, address: Ipv4Addr, pod: Option<ProjectPod>) {
        match pod {
            Some(pod) => self.pods.insert(source_of(address), pod),
            None => self.pods.remove(&source_of(address)),
        };
    }

    /// Adds, replaces or removes a service.
    pub fn set_service(&mut self, key: &ServiceKey, service: Option<ProjectService>) {
        if let Some(old) = self.services.remove(key) {
            self.forget(key, &old);
        }
        let Some(service) = service else { return };
        for name in service.all_names() {
            self.by_name.entry(name.clone()).or_default().insert(key.clone());
        }
        self.container_names.extend(service.containers.iter().map(|(name, address)| (*address, name.clone())));
        self.services.insert(key.clone(), service);
    }

    fn forget(&mut self, key: &ServiceKey, service: &ProjectService) {
        for name in service.all_names() {
            let Some(keys) = self.by_name.get_mut(name) else { continue };
            keys.remove(key);
            if keys.is_empty() {
                self.by_name.remove(name);
            }
        }
        for (name, address) in &service.containers {
            // The address may belong to a container of another service by now.
            if self.container_names.get(address) == Some(name) {
                self.container_names.remove(address);
            }
        }
    }

    /// Removes all services for which `exists` returns false.
    pub(super) fn retain(&mut self, exists: impl Fn(&ServiceKey) -> bool) {
        let gone: Vec<ServiceKey> = self.services.keys().filter(|key| !exists(key)).cloned().collect();
        for key in gone {
            self.set_service(&key, None);
        }
    }

    /// Returns the pod whose queries come from this address.
    pub(super) fn pod_at(&self, source: Ipv4Addr) -> Option<&ProjectPod> {
        self.pods.get(&source)
    }

    /// Returns the addresses that a name has for a pod. The services of its own namespace hide those of shared networks.
    ///
    /// A name with a dot does not cross projects. Any project can join a network, and could otherwise pose as a site
    /// on the internet. As in Docker, a name may end in one of the pod's networks, as in `db.shop_default`.
    pub(super) fn addresses(&self, pod: &ProjectPod, name: &str) -> Option<Vec<Ipv4Addr>> {
        self.addresses_on(pod, &pod.networks, name).or_else(|| {
            pod.networks.iter().chain(&pod.default_network).find_map(|network| {
                let name = name.strip_suffix(&network.to_ascii_lowercase())?.strip_suffix('.')?;
                self.addresses_on(pod, std::slice::from_ref(network), name)
            })
        })
    }

    /// `networks` are the shared networks to search.
    fn addresses_on(&self, pod: &ProjectPod, networks: &[String], name: &str) -> Option<Vec<Ipv4Addr>> {
        let mut own = Vec::new();
        let mut shared = Vec::new();
        for key in self.by_name.get(name)? {
            let service = self.services.get(key)?;
            if *key.namespace == *pod.namespace {
                let is_dependency = pod.dependencies.iter().any(|name| **name == *key.name);
                own.push((service, service.source.filter(|source| !is_dependency || self.may_be_proxy(*source))));
            } else if !name.contains('.') && service.networks.iter().any(|network| networks.contains(network)) {
                shared.push((service, service.source));
            }
        }
        let services = if own.is_empty() { shared } else { own };
        if services.is_empty() {
            return None;
        }
        Some(services.into_iter().flat_map(|(service, source)| service.addresses_of(name, source)).collect())
    }

    /// Returns whether the pod at an address may be a proxy that its dependents trust. Any other dependency is a backend,
    /// and must have a single address: given two, nginx disables both for ten seconds after one failed request.
    fn may_be_proxy(&self, address: Ipv4Addr) -> bool {
        // The ports of pods on other hosts are unknown.
        self.pods.get(&source_of(address)).is_none_or(|pod| pod.has_host_port)
    }

    /// Returns the name of the container at an address.
    pub(super) fn container_name(&self, address: Ipv4Addr) -> Option<&str> {
        self.container_names.get(&address).map(String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(host: u8) -> Ipv4Addr {
        Ipv4Addr::new(10, 216, 0, host)
    }

    fn service(names: &[&str], hosts: &[u8], networks: &[&str]) -> Option<ProjectService> {
        Some(ProjectService {
            names: names.iter().map(ToString::to_string).collect(),
            addresses: hosts.iter().copied().map(address).collect(),
            source: None,
            containers: hosts.iter().map(|host| (format!("{}-{host}", names[0]), address(*host))).collect(),
            networks: networks.iter().map(ToString::to_string).collect(),
        })
    }

    fn projects() -> Projects {
        let mut projects = Projects::default();
        projects.set_service(&ServiceKey::new("edge", "db"), service(&["db"], &[1], &[]));
        projects.set_service(&ServiceKey::new("blog", "db"), service(&["db"], &[2], &["proxy"]));
        projects.set_service(&ServiceKey::new("blog", "app"), service(&["app", "example.com"], &[3, 4], &["proxy"]));
        projects.set_service(&ServiceKey::new("blog", "cache"), service(&["cache"], &[5], &[]));
        projects
    }

    #[test]
    fn a_pod_finds_its_own_project_and_then_its_shared_networks() {
        let pod = ProjectPod { namespace: "edge".into(), networks: vec!["proxy".into()], ..ProjectPod::default() };
        let projects = projects();
        assert_eq!(projects.addresses(&pod, "db"), Some(vec![address(1)]));
        assert_eq!(projects.addresses(&pod, "app"), Some(vec![address(3), address(4)]));
        assert_eq!(projects.addresses(&pod, "app-4"), Some(vec![address(4)]));
        assert_eq!(projects.addresses(&pod, "cache"), None);
        assert_eq!(projects.addresses(&pod, "example.com"), None);
        assert_eq!(projects.container_name(address(4)), Some("app-4"));
    }

    #[test]
    fn a_name_may_end_in_one_of_the_pods_networks() {
        let projects = projects();
        let plain = ProjectPod {
            namespace: "blog".into(),
            default_network: Some("blog_default".into()),
            ..ProjectPod::default()
        };
        assert_eq!(projects.addresses(&plain, "cache.blog_default"), Some(vec![address(5)]));
        assert_eq!(projects.addresses(&plain, "app-4.blog_default"), Some(vec![address(4)]));
        assert_eq!(projects.addresses(&plain, "cache.edge_default"), None);
        let joined = ProjectPod { namespace: "edge".into(), networks: vec!["proxy".into()], ..ProjectPod::default() };
        assert_eq!(projects.addresses(&joined, "app.proxy"), Some(vec![address(3), address(4)]));
        assert_eq!(projects.addresses(&joined, "cache.proxy"), None);
    }

    #[test]
    fn a_backend_has_one_address_for_its_dependents_and_a_proxy_has_two() {
        let stable = Ipv4Addr::new(127, 96, 0, 1);
        let own = address(1);
        let mut projects = Projects::default();
        let api =
            ProjectService { addresses: vec![stable], source: Some(own), ..service(&["api"], &[1], &[]).unwrap() };
        projects.set_service(&ServiceKey::new("shop", "api"), Some(api));
        let other = ProjectPod { namespace: "shop".into(), ..ProjectPod::default() };
        let dependent = ProjectPod { dependencies: vec!["api".into()], ..other.clone() };
        assert_eq!(projects.addresses(&dependent, "api"), Some(vec![stable, own]), "on another host");

        projects.set_pod(own, Some(other.clone()));
        assert_eq!(projects.addresses(&dependent, "api"), Some(vec![stable]));
        assert_eq!(projects.addresses(&dependent, "api-1"), Some(vec![own]));
        assert_eq!(projects.addresses(&other, "api"), Some(vec![stable, own]));

        projects.set_pod(own, Some(ProjectPod { has_host_port: true, ..other }));
        assert_eq!(projects.addresses(&dependent, "api"), Some(vec![stable, own]));
    }

    #[test]
    fn removed_services_leave_nothing() {
        let mut projects = projects();
        projects.retain(|_| false);
        assert!(projects.by_name.is_empty() && projects.container_names.is_empty());
    }
}
