//! The state of a kclone cluster, and the changes that commands make. The core decides placement,
//! the pods of deployments and the endpoints of services: see [`super::decisions`].

use super::json::Json;
use super::labels::Labels;
use anyhow::{Context as _, bail};
use std::fmt;
use std::net::Ipv4Addr;

/// All data that persists between calls.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct State {
    /// The highest pod number ever assigned.
    pub(super) uid_counter: u64,
    /// The highest service number ever assigned.
    pub(super) vip_counter: u32,
    /// In order of addition.
    pub(super) nodes: Vec<Node>,
    /// In order of creation.
    pub(super) pods: Vec<Pod>,
    pub(super) services: Vec<Service>,
    pub(super) deployments: Vec<Deployment>,
}

/// Cores and MB.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Size {
    pub(super) cpu: u32,
    pub(super) mem: u32,
}

/// A node: declared capacity.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Node {
    pub(super) name: String,
    pub(super) capacity: Size,
    pub(super) labels: Labels,
    pub(super) ready: bool,
    /// A node with any taint gets no pods.
    pub(super) taints: Vec<Json>,
    /// Address from the database; new nodes have none.
    pub(super) address: String,
}

/// The program and the resource requests of a pod, shared by all pods of a deployment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Template {
    pub(super) image: String,
    /// The program and its arguments; if empty, the pod is simulated.
    pub(super) command: Vec<String>,
    pub(super) labels: Labels,
    pub(super) request: Size,
}

/// A pod.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Pod {
    /// The number N in `pod-N`.
    pub(super) uid: u64,
    pub(super) name: String,
    pub(super) template: Template,
    pub(super) phase: Phase,
    /// The assigned node; `None` while the pod is pending.
    pub(super) node: Option<String>,
    /// Reason why the pod is pending, or why its process does not run.
    pub(super) message: String,
    pub(super) restarts: u64,
    /// Time of placement, as stored in the file.
    pub(super) start_time: Json,
}

/// The phase of a pod.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Phase {
    Pending,
    Running,
    /// Ended, with the phase name of the program that ended it.
    Ended(String),
}

/// A service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Service {
    pub(super) name: String,
    pub(super) selector: Labels,
    pub(super) port: u16,
    pub(super) target_port: u16,
    pub(super) vip: Ipv4Addr,
    /// Round-robin counter: modulo the number of endpoints, it is the index of the next one.
    pub(super) rr_index: u64,
}

/// A deployment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Deployment {
    pub(super) name: String,
    pub(super) replicas: u32,
    pub(super) selector: Labels,
    pub(super) template: Template,
}

/// Service addresses start after this one.
const VIP_BASE: Ipv4Addr = Ipv4Addr::new(10, 96, 0, 0);
/// Number of service addresses: 10.96.0.0/12 without the first and the last.
const MAX_VIPS: u32 = (1 << 20) - 2;

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Phase::Pending => "Pending",
            Phase::Running => "Running",
            Phase::Ended(word) => word,
        })
    }
}

impl Phase {
    /// Parses a phase; returns `None` for an unknown word.
    pub(super) fn parse(text: &str) -> Option<Self> {
        match text {
            "Pending" => Some(Phase::Pending),
            "Running" => Some(Phase::Running),
            "Succeeded" | "Failed" | "Unknown" | "Completed" | "Terminated" | "Terminating" => {
                Some(Phase::Ended(text.to_owned()))
            }
            _ => None,
        }
    }
}

impl Size {
    /// Returns the saturating sum.
    pub(super) fn plus(self, other: Size) -> Size {
        Size { cpu: self.cpu.saturating_add(other.cpu), mem: self.mem.saturating_add(other.mem) }
    }

    /// Returns the minimum of each resource.
    pub(super) fn min(self, other: Size) -> Size {
        Size { cpu: self.cpu.min(other.cpu), mem: self.mem.min(other.mem) }
    }
}

impl Pod {
    /// Returns the UID as `pod-N`.
    pub(super) fn id(&self) -> String {
        format!("pod-{}", self.uid)
    }

    /// Returns whether the pod counts for its deployment.
    pub(super) fn is_active(&self) -> bool {
        matches!(self.phase, Phase::Pending | Phase::Running)
    }

    /// Removes the pod from its node, so that it is pending.
    pub(super) fn unassign(&mut self) {
        (self.phase, self.node, self.start_time) = (Phase::Pending, None, Json::Null);
    }
}

/// Returns the number in `pod-N`.
pub(super) fn uid_number(text: &str) -> Option<u64> {
    let digits = text.strip_prefix("pod-")?;
    let plain = digits.bytes().all(|byte| byte.is_ascii_digit()) && !digits.starts_with('0');
    plain.then(|| digits.parse().ok()).flatten()
}

/// Returns the number of a service from its address; `None` outside the range.
pub(super) fn vip_number(address: Ipv4Addr) -> Option<u32> {
    let number = u32::from(address).checked_sub(u32::from(VIP_BASE))?;
    (1..=MAX_VIPS).contains(&number).then_some(number)
}

impl State {
    /// Adds a node.
    ///
    /// # Errors
    /// When the name is in use.
    pub(super) fn add_node(&mut self, name: String, capacity: Size, labels: Labels) -> anyhow::Result<()> {
        if self.nodes.iter().any(|node| node.name == name) {
            bail!("node {name} already exists");
        }
        self.nodes.push(Node { name, capacity, labels, ready: true, taints: Vec::new(), address: String::new() });
        Ok(())
    }

    /// Removes a node. Its pods become pending.
    ///
    /// # Errors
    /// When the node does not exist.
    pub(super) fn remove_node(&mut self, name: &str) -> anyhow::Result<()> {
        let at = self.nodes.iter().position(|node| node.name == name);
        self.nodes.remove(at.with_context(|| format!("node {name} not found"))?);
        let on_node = |pod: &&mut Pod| pod.node.as_deref() == Some(name);
        self.pods.iter_mut().filter(on_node).for_each(Pod::unassign);
        Ok(())
    }

    /// Adds a pending pod and returns its UID.
    pub(super) fn add_pod(&mut self, name: String, template: Template) -> u64 {
        self.uid_counter += 1;
        let uid = self.uid_counter;
        let phase = Phase::Pending;
        let message = String::new();
        let start_time = Json::Null;
        self.pods.push(Pod { uid, name, template, phase, node: None, message, restarts: 0, start_time });
        uid
    }

    /// Removes a pod.
    ///
    /// # Errors
    /// When no pod has this UID. If the text is the name of a pod, the message contains its UID.
    pub(super) fn delete_pod(&mut self, uid: &str) -> anyhow::Result<()> {
        let number = uid_number(uid);
        if let Some(at) = self.pods.iter().position(|pod| Some(pod.uid) == number) {
            self.pods.remove(at);
            return Ok(());
        }
        match self.pods.iter().find(|pod| pod.name == uid) {
            Some(pod) => bail!("pod {uid} not found: that is the pod's name; its UID is {}", pod.id()),
            None => bail!("pod {uid} not found"),
        }
    }

    /// Adds a deployment without pods.
    ///
    /// # Errors
    /// When the name is in use.
    pub(super) fn add_deployment(&mut self, deployment: Deployment) -> anyhow::Result<()> {
        if self.deployments.iter().any(|known| known.name == deployment.name) {
            bail!("deployment {} already exists", deployment.name);
        }
        self.deployments.push(deployment);
        Ok(())
    }

    /// Adds a service and returns its address.
    ///
    /// # Errors
    /// When the name is in use, or no address is left.
    pub(super) fn add_service(
        &mut self,
        name: String,
        selector: Labels,
        port: u16,
        target_port: u16,
    ) -> anyhow::Result<Ipv4Addr> {
        if self.services.iter().any(|service| service.name == name) {
            bail!("service {name} already exists");
        }
        if self.vip_counter >= MAX_VIPS {
            bail!("no address left for service {name}: all {MAX_VIPS} were assigned, and addresses are not reused");
        }
        self.vip_counter += 1;
        let vip = Ipv4Addr::from(u32::from(VIP_BASE) + self.vip_counter);
        self.services.push(Service { name, selector, port, target_port, vip, rr_index: 0 });
        Ok(vip)
    }

    /// Returns the total requests of the pods on a node.
    pub(super) fn used(&self, node: &str) -> Size {
        let on_node = self.pods.iter().filter(|pod| pod.node.as_deref() == Some(node));
        on_node.fold(Size::default(), |sum, pod| sum.plus(pod.template.request))
    }

    /// Repairs states of earlier programs: sorts pods, marks pods without a node as pending, and
    /// moves counters past all numbers in use.
    ///
    /// # Errors
    /// When a name or UID occurs twice.
    pub(super) fn normalize(mut self) -> anyhow::Result<Self> {
        self.pods.sort_by_key(|pod| pod.uid);
        if let Some(pair) = self.pods.windows(2).find(|pair| pair[0].uid == pair[1].uid) {
            bail!("two pods have the UID {}", pair[0].id());
        }
        ensure_unique("node", self.nodes.iter().map(|node| &node.name))?;
        ensure_unique("service", self.services.iter().map(|service| &service.name))?;
        ensure_unique("deployment", self.deployments.iter().map(|deployment| &deployment.name))?;
        let nodes = &self.nodes;
        for pod in &mut self.pods {
            let placed = nodes.iter().any(|node| Some(&node.name) == pod.node.as_ref());
            let unschedulable = pod.phase == Phase::Ended("Failed".to_owned()) && pod.node.is_none();
            match pod.phase {
                Phase::Running if placed => {}
                Phase::Pending | Phase::Running => pod.unassign(),
                // The Go program marked pods that fit no node as ended.
                Phase::Ended(_) if unschedulable => pod.unassign(),
                // Ended pods use no capacity.
                Phase::Ended(_) => pod.node = None,
            }
        }
        self.uid_counter = self.pods.last().map_or(0, |pod| pod.uid).max(self.uid_counter);
        let vips = self.services.iter().filter_map(|service| vip_number(service.vip));
        self.vip_counter = vips.max().unwrap_or(0).max(self.vip_counter);
        Ok(self)
    }
}

fn ensure_unique<'a>(kind: &str, names: impl Iterator<Item = &'a String>) -> anyhow::Result<()> {
    let mut seen = std::collections::BTreeSet::new();
    for name in names {
        if !seen.insert(name) {
            bail!("two {kind}s have the name {name}");
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uids_are_pods_and_numbers() {
        assert_eq!(uid_number("pod-12"), Some(12));
        for text in ["pod-", "pod-012", "pod-+1", "12", "Pod-1", "pod-0", "pod-99999999999999999999"] {
            assert_eq!(uid_number(text), None, "{text}");
        }
    }

    #[test]
    fn addresses_count_up_and_are_never_reused() {
        let mut state = State::default();
        let mut add = |name: &str| state.add_service(name.into(), Labels::app(name), 80, 80).map(|vip| vip.to_string());
        assert_eq!(add("a").expect("new"), "10.96.0.1");
        assert!(add("a").expect_err("there").to_string().contains("service a already exists"));
        assert_eq!(add("b").expect("new"), "10.96.0.2");
        state.vip_counter = 255;
        state.services.clear();
        let vip = state.add_service("c".into(), Labels::default(), 80, 80).expect("new");
        assert_eq!((vip.to_string().as_str(), vip_number(vip)), ("10.96.1.0", Some(256)));
        assert_eq!(state.normalize().expect("fine").vip_counter, 256);
    }

    #[test]
    fn a_removed_node_leaves_pending_pods() {
        let mut state = State::default();
        state.add_node("a".into(), Size { cpu: 4, mem: 100 }, Labels::default()).expect("new");
        let request = Size { cpu: 2, mem: 10 };
        let uid = state.add_pod("web".into(), Template { request, ..Template::default() });
        (state.pods[0].phase, state.pods[0].node) = (Phase::Running, Some("a".into()));
        assert_eq!((uid, state.used("a")), (1, request));
        state.remove_node("a").expect("there");
        assert_eq!((&state.pods[0].phase, &state.pods[0].node), (&Phase::Pending, &None));
        assert!(state.remove_node("a").expect_err("gone").to_string().contains("node a not found"));
        let reason = state.delete_pod("web").expect_err("a name").to_string();
        assert!(reason.contains("pod web not found") && reason.contains("pod-1"), "{reason}");
        state.delete_pod("pod-1").expect("there");
        assert_eq!(state.add_pod("web".into(), Template::default()), 2, "uids are never reused");
    }
}
