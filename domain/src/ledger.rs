//! Ledgers enforce invariants across objects, such as a node's capacity or a unique service
//! address, on every store. A ledger is a small object that is updated in the same transaction as
//! the objects it counts, with a precondition on its revision. This module contains the arithmetic;
//! the callers decide when to write.

use crate::compose::has_released_ports;
use crate::entity::Omit;
use crate::{Container, Map, NodeLedger, Pod, Quantity, Str};
use serde::{Deserialize, Serialize};

/// Resource amounts: CPU in millicores, memory and ephemeral storage in bytes, pods, and other named resources in whole
/// units.
///
/// The fields that every pod requests come first, because schedulers read them for many nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[repr(C)]
#[serde(rename_all = "camelCase", default)]
pub struct Resources {
    /// Thousandths of a core.
    pub cpu_milli: i64,
    /// Bytes of memory.
    pub memory_bytes: i64,
    /// Bytes of ephemeral storage.
    pub storage_bytes: i64,
    /// Number of pods.
    pub pods: i64,
    /// Other resources by name, in units.
    #[serde(skip_serializing_if = "Map::is_empty")]
    pub extended: Map<i64>,
}

impl Omit for Resources {
    fn omit(&self) -> bool {
        *self == Resources::default()
    }
}

/// A resource with insufficient capacity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shortage {
    /// Name of the resource.
    pub resource: Str,
    /// Requested amount.
    pub requested: i64,
    /// Free amount.
    pub free: i64,
}

impl Resources {
    /// Converts a resource list, such as a container's `requests`.
    pub fn of_list(list: &Map<Quantity>) -> Self {
        let mut sum = Resources::default();
        for (name, quantity) in list.iter() {
            match name.as_str() {
                "cpu" => sum.cpu_milli = quantity.milli(),
                "memory" => sum.memory_bytes = quantity.value(),
                "ephemeral-storage" => sum.storage_bytes = quantity.value(),
                "pods" => sum.pods = quantity.value(),
                _ => {
                    sum.extended.insert(name.clone(), quantity.value());
                }
            }
        }
        sum
    }

    /// Returns a container's requests. A limit without a request counts as the request.
    pub fn of_container(container: &Container) -> Self {
        let r = &container.resources;
        if r.limits.is_empty() {
            return Resources::of_list(&r.requests);
        }
        let limits = r.limits.iter().filter(|(name, _)| !r.requests.contains_key(name));
        let all: Map<Quantity> = r.requests.iter().chain(limits).map(|(k, v)| (k.clone(), v.clone())).collect();
        Resources::of_list(&all)
    }

    /// Adds `other`, saturating.
    pub fn add(&mut self, other: &Resources) {
        self.combine(other, i64::saturating_add);
    }

    /// Subtracts `other`, saturating at zero.
    pub fn subtract(&mut self, other: &Resources) {
        self.combine(other, |a, b| a.saturating_sub(b).max(0));
    }

    /// Raises each amount to the corresponding amount in `other`, if that is larger.
    pub fn max_with(&mut self, other: &Resources) {
        self.combine(other, i64::max);
    }

    fn combine(&mut self, other: &Resources, op: impl Fn(i64, i64) -> i64) {
        self.cpu_milli = op(self.cpu_milli, other.cpu_milli);
        self.memory_bytes = op(self.memory_bytes, other.memory_bytes);
        self.storage_bytes = op(self.storage_bytes, other.storage_bytes);
        self.pods = op(self.pods, other.pods);
        for (name, amount) in other.extended.iter() {
            let old = self.extended.get(name).copied().unwrap_or(0);
            self.extended.insert(name.clone(), op(old, *amount));
        }
    }

    /// Returns the resources in `request` that don't fit in `allocatable`, given that `self` is the current usage. Only
    /// the requested resources are checked. A node that has shrunk keeps its pods, but does not accept new ones.
    pub fn shortages(&self, allocatable: &Resources, request: &Resources) -> Vec<Shortage> {
        let mut list = Vec::new();
        let mut check = |resource: &str, taken: i64, of: i64, requested: i64| {
            let free = of.saturating_sub(taken);
            if requested > 0 && requested > free {
                list.push(Shortage { resource: resource.into(), requested, free: free.max(0) });
            }
        };
        check("pods", self.pods, allocatable.pods, request.pods);
        check("cpu", self.cpu_milli, allocatable.cpu_milli, request.cpu_milli);
        check("memory", self.memory_bytes, allocatable.memory_bytes, request.memory_bytes);
        check("ephemeral-storage", self.storage_bytes, allocatable.storage_bytes, request.storage_bytes);
        for (name, amount) in request.extended.iter() {
            let of = |r: &Resources| r.extended.get(name).copied().unwrap_or(0);
            check(name, of(self), of(allocatable), *amount);
        }
        list
    }

    /// Returns how many times `request` fits into `self`, if nothing else uses it. Only the requested resources count.
    pub fn fits_times(&self, request: &Resources) -> i64 {
        let times = |of: i64, requested: i64| if requested > 0 { of.max(0) / requested } else { i64::MAX };
        let named = [
            times(self.pods, request.pods),
            times(self.cpu_milli, request.cpu_milli),
            times(self.memory_bytes, request.memory_bytes),
            times(self.storage_bytes, request.storage_bytes),
        ];
        let extended =
            request.extended.iter().map(|(name, amount)| times(self.extended.get(name).copied().unwrap_or(0), *amount));
        named.into_iter().chain(extended).min().unwrap_or(0)
    }
}

/// Returns whether a pod uses resources on its node: it is bound and has not terminated.
pub fn counts(pod: &Pod) -> bool {
    !pod.spec.node_name.is_empty() && !pod.is_terminal()
}

/// Returns the host ports of a pod in ledger format: `PROTOCOL/IP/PORT`, with `0.0.0.0` as the
/// wildcard. A stopped pod that has released its ports has none.
pub fn host_port_keys(pod: &Pod) -> Vec<Str> {
    if pod.host_ports().next().is_none() || has_released_ports(pod) {
        return Vec::new();
    }
    pod.host_ports()
        .map(|(p, port)| {
            let ip = if p.host_ip.is_empty() { "0.0.0.0" } else { &p.host_ip };
            smol_str::format_smolstr!("{}/{ip}/{port}", p.protocol)
        })
        .collect()
}

/// Returns whether a host port is in use. The wildcard address conflicts with every address.
pub fn host_port_conflict(taken: &[Str], wanted: &str) -> bool {
    let parts = |key: &str| {
        let mut it = key.splitn(3, '/').map(str::to_owned);
        (it.next(), it.next(), it.next())
    };
    let (protocol, ip, port) = parts(wanted);
    taken.iter().any(|t| {
        let (p, i, n) = parts(t);
        let any = |ip: &Option<String>| ip.as_deref() == Some("0.0.0.0");
        p == protocol && n == port && (i == ip || any(&i) || any(&ip))
    })
}

impl NodeLedger {
    /// Adds a pod. The caller must have checked that it fits.
    pub fn enter(&mut self, pod: &Pod) {
        self.allocated.add(&pod.requests());
        self.host_ports.extend(host_port_keys(pod));
        self.host_ports.sort();
    }

    /// Removes a pod.
    pub fn leave(&mut self, pod: &Pod) {
        self.allocated.subtract(&pod.requests());
        for key in host_port_keys(pod) {
            if let Ok(at) = self.host_ports.binary_search(&key) {
                self.host_ports.remove(at);
            }
        }
    }

    /// Returns why the pod does not fit; empty if it does.
    pub fn obstacles(&self, allocatable: &Resources, pod: &Pod) -> Vec<String> {
        let mut list: Vec<String> = self
            .allocated
            .shortages(allocatable, &pod.requests())
            .into_iter()
            .map(|s| format!("insufficient {}: requested {}, free {}", s.resource, s.requested, s.free))
            .collect();
        for key in host_port_keys(pod) {
            if host_port_conflict(&self.host_ports, &key) {
                list.push(format!("host port {key} is in use"));
            }
        }
        list
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shrunken_node_accepts_no_new_pods() {
        let taken = Resources { cpu_milli: 3000, pods: 3, ..Resources::default() };
        let allocatable = Resources { cpu_milli: 2000, pods: 10, ..Resources::default() };
        let none = Resources { pods: 1, ..Resources::default() };
        assert!(taken.shortages(&allocatable, &none).is_empty());
        let some = Resources { cpu_milli: 1, pods: 1, ..Resources::default() };
        assert_eq!(taken.shortages(&allocatable, &some)[0].free, 0);
    }

    #[test]
    fn host_ports_collide_over_the_wildcard() {
        let taken = vec![Str::from("TCP/127.0.0.1/80")];
        assert!(host_port_conflict(&taken, "TCP/0.0.0.0/80"));
        assert!(host_port_conflict(&taken, "TCP/127.0.0.1/80"));
        assert!(!host_port_conflict(&taken, "TCP/127.0.0.2/80"));
        assert!(!host_port_conflict(&taken, "UDP/127.0.0.1/80"));
    }
}
