//! Pods without a node. The nodes pass through one requirement after the other, and the first that leaves none is the cause.

use super::{first_of, list, mentions};
use crate::finding::{Finding, named};
use crate::near;
use crate::reader::Collection;
use crate::view::{GRACE, View, has_labels};
use std::collections::BTreeMap;
use steersman_application::network::policy::missing_router;
use steersman_domain::ledger::{Resources, Shortage, counts};
use steersman_domain::meta::condition;
use steersman_domain::{Key, Kind, Node, Pod, PodSpec, Quantity, Resource as _, untolerated};

/// The rules that only the scheduler evaluates: phrases of its message, the reason, the cause and the remedy.
const RULES: [[&str; 4]; 6] = [
    [
        "free ports",
        "HostPortInUse",
        "its hostPort is in use on every suitable node",
        "Use a Service instead of hostPort, run fewer replicas, or add nodes.",
    ],
    [
        "anti-affinity",
        "PodAntiAffinity",
        "every suitable node has a pod that anti-affinity keeps it from",
        "Add nodes, run fewer replicas, or make the rule preferred. A rollout needs maxUnavailable above 0.",
    ],
    [
        "pod affinity",
        "PodAffinity",
        "no suitable node has the pods that its podAffinity requires",
        "Start those pods, or correct the rule.",
    ],
    [
        "topology spread",
        "TopologySpread",
        "every suitable node would break its topologySpreadConstraints",
        "Add nodes with the topology's label where few pods are, raise maxSkew, or use ScheduleAnyway.",
    ],
    [
        "volume node affinity|persistent volumes to bind",
        "VolumePlacement",
        "no suitable node can reach its volumes",
        "Add a node where the volumes are, or volumes where the nodes are.",
    ],
    [
        "networkpolicy",
        "NetworkPolicyNotEnforced",
        "a NetworkPolicy selects it, and no suitable node has a router to enforce that",
        super::nodes::ROUTER_REMEDY,
    ],
];

pub(super) fn is_selected(spec: &PodSpec, node: &Node) -> bool {
    let required = spec.affinity.as_ref().and_then(|it| it.node_affinity.as_ref()?.required.as_ref());
    has_labels(&node.metadata.labels, &spec.node_selector)
        && required.is_none_or(|required| required.matches(&node.metadata.name, &node.metadata.labels))
}

/// Says which requirement no node meets.
pub(super) fn unselected(spec: &PodSpec, nodes: &[&Node]) -> String {
    if nodes.iter().any(|node| has_labels(&node.metadata.labels, &spec.node_selector)) {
        return "no node matches its required nodeAffinity".to_owned();
    }
    let near = near::labels(&spec.node_selector, nodes.iter().map(|node| (&node.metadata.name, &node.metadata.labels)));
    let near = near.map(|(node, instead)| format!("; node {node} has {instead}")).unwrap_or_default();
    format!("no node has the labels {} of its nodeSelector{near}", near::text(&spec.node_selector))
}

/// Says why a node has no router, if the message of the scheduler blames that.
fn unrouted(node: &Node, message: &str) -> Option<String> {
    let network = missing_router(&node.status.conditions)?;
    mentions(message, "networkpolicy").then(|| format!("node {}: {}", node.metadata.name, network.message))
}

fn amount(shortage: &Shortage, value: i64) -> Quantity {
    match shortage.resource.as_str() {
        "cpu" => Quantity::from_milli(value),
        "memory" | "ephemeral-storage" => Quantity::from_bytes(value),
        _ => Quantity::from_units(value),
    }
}

impl View<'_> {
    pub(super) fn placement(&self, pod: &Pod) -> Vec<Finding> {
        let is_late = self.is_older(pod.metadata.creation_timestamp, GRACE);
        if let Some(gate) = pod.spec.scheduling_gates.first() {
            let finding = self.of_pod(
                pod,
                "SchedulingGated",
                format!("a pod waits for the scheduling gate {}", gate.name),
                "Gates",
            );
            let finding = finding.remedy("Check the controller that removes this gate.").minor_if(true);
            return list((is_late || self.is_subject(&pod.key())).then_some(finding));
        }
        let Some(refusal) = condition(&pod.status.conditions, "PodScheduled").filter(|it| !it.is_true()) else {
            let cause = format!(
                "the scheduler {} has not looked at a pod for {}",
                pod.scheduler_name(),
                self.age(pod.metadata.creation_timestamp)
            );
            let remedy = if pod.scheduler_name() == "default-scheduler" {
                "Check that a server leads, and read its /livez and its log."
            } else {
                "Start that scheduler, or correct schedulerName."
            };
            let finding = || self.of_pod(pod, "NoScheduler", cause, "schedulerName").remedy(remedy);
            return first_of(&[&|| if is_late { self.claims_of(pod) } else { Vec::new() }, &|| {
                list(is_late.then(finding.clone()))
            }]);
        };
        if refusal.reason == "SchedulerError" {
            let cause = format!("a pod could not be scheduled: {}", refusal.message);
            let finding = self.of_pod(pod, "SchedulerError", cause, "schedulerName");
            let finding = finding.remedy("Read the log of the scheduler, and correct it or what refuses its choice.");
            return vec![finding.since(refusal.last_transition_time)];
        }
        // kube-scheduler goes on to report its attempts to make room.
        let message = [" no new claims", " preemption:"]
            .iter()
            .fold(&*refusal.message, |text, rest| text.split(rest).next().unwrap_or(text));
        // Room is being made for it.
        let waits = || {
            !pod.status.nominated_node_name.is_empty()
                || mentions(message, "unbound immediate")
                || self.has_terminating_sibling(pod)
        };
        let found = first_of(&[&|| self.claims_of(pod), &|| match waits()
            && !self.is_older(refusal.last_transition_time, GRACE * 2)
        {
            true => Vec::new(),
            false => self.once(pod, message, || self.funnel(pod, message)),
        }]);
        found
            .into_iter()
            .map(|it| it.evidence([format!("scheduler: {message}")]).since(refusal.last_transition_time))
            .collect()
    }

    fn has_terminating_sibling(&self, pod: &Pod) -> bool {
        self.knows(&Collection::of(&pod.key()));
        let terminating = self.scene.snapshot.all::<Pod>().filter(|other| other.metadata.is_deleting());
        self.shrinking
            .get_or_init(|| terminating.map(|other| self.workload(other)).collect())
            .contains(&self.workload(pod))
    }

    fn allocated(&self, node: &str) -> Resources {
        let sums = self.allocated.get_or_init(|| {
            let mut sums: BTreeMap<&str, Resources> = BTreeMap::new();
            for pod in self.scene.snapshot.all::<Pod>().filter(|pod| counts(pod)) {
                sums.entry(&pod.spec.node_name).or_default().add(&pod.requests());
            }
            sums
        });
        sums.get(node).cloned().unwrap_or_default()
    }

    fn claims_of(&self, pod: &Pod) -> Vec<Finding> {
        let check = |(volume, name): (&steersman_domain::Volume, steersman_domain::Str)| {
            let key = Key::new(Kind::PersistentVolumeClaim, &pod.metadata.namespace, &name);
            let need = format!("{} needs it for the volume {}", named(&self.workload(pod)), volume.name);
            // A controller creates the claim of an ephemeral volume.
            let missing = self.missing(&key, &need).filter(|_| volume.ephemeral.is_none());
            missing.map_or_else(|| self.check_key(&key), |finding| vec![self.blame_template(finding, pod, "volumes")])
        };
        pod.claims().flat_map(check).collect()
    }

    fn funnel(&self, pod: &Pod, message: &str) -> Vec<Finding> {
        let pending =
            |reason, why: &str, fields| self.of_pod(pod, reason, format!("a pod fits on no node: {why}"), fields);
        let by_message = || {
            let rule = RULES.into_iter().find(|[phrases, ..]| mentions(message, phrases));
            let [_, reason, why, remedy] = rule.unwrap_or([
                "",
                "Unschedulable",
                message,
                "Relax its requirements, or add a node that meets them.",
            ]);
            pending(reason, why, "ffinity|topologySpread|ports|resources|replicas|runtimeClass").remedy(remedy)
        };
        let all = self.all::<Node>("");
        if !self.knows(&Collection::of(&Key::cluster(Kind::Node, ""))) {
            return vec![by_message()];
        }
        if all.is_empty() {
            return vec![pending("NoNodes", "the cluster has none", "spec").remedy("Add a node.")];
        }
        let selected: Vec<&Node> = all.iter().copied().filter(|node| is_selected(&pod.spec, node)).collect();
        if selected.is_empty() {
            let finding = pending("NodeSelector", &unselected(&pod.spec, &all), "nodeSelector|nodeAffinity");
            return vec![finding.remedy("Correct the selector, or label a node.")];
        }
        // Taints of Kubernetes itself mark the states that are checked below.
        let taint = |node: &Node| {
            let mut own = node.spec.taints.iter().filter(|taint| !taint.key.starts_with("node.kubernetes.io/"));
            own.find(|taint| untolerated(std::slice::from_ref(taint), &pod.spec.tolerations).is_some()).cloned()
        };
        let tolerated: Vec<&Node> = selected.iter().copied().filter(|node| taint(node).is_none()).collect();
        if let Some(taint) = taint(selected[0]).filter(|_| tolerated.is_empty()) {
            let value = if taint.value.is_empty() { String::new() } else { format!("={}", taint.value) };
            let why = format!(
                "node {} has the taint {}{value}, which it does not tolerate",
                selected[0].metadata.name, taint.key
            );
            let finding = pending("Tainted", &why, "tolerations").suspect(&selected[0].key(), "taints");
            return vec![finding.remedy("Add a toleration, or remove the taint.")];
        }
        let is_open = |node: &Node| node.is_ready() && untolerated(&node.spec.taints, &pod.spec.tolerations).is_none();
        let (open, closed): (Vec<&Node>, Vec<&Node>) =
            tolerated.iter().partition(|node| is_open(node) && !node.spec.unschedulable);
        let cordoned = || closed.iter().find(|node| node.spec.unschedulable).map(|node| super::nodes::cordoned(node));
        let shortage = |nodes: &[&Node], is_empty| self.shortage(pod, nodes, is_empty);
        let crowded = mentions(message, "insufficient|too many pods");
        first_of(&[
            &|| list(shortage(&tolerated, true)),
            &|| if open.is_empty() { self.check_each(closed.iter().copied()) } else { Vec::new() },
            &|| list(cordoned().filter(|_| open.is_empty())),
            &|| list(crowded.then(|| shortage(&open, false)).flatten()),
            &|| vec![by_message().evidence(open.iter().find_map(|node| unrouted(node, message)))],
        ])
    }

    /// Names the node that comes closest to the requests of a pod, if none has room. `is_empty` disregards their pods.
    fn shortage(&self, pod: &Pod, nodes: &[&Node], is_empty: bool) -> Option<Finding> {
        if !is_empty && !self.knows(&Collection::of(&Key::new(Kind::Pod, "", ""))) {
            return None;
        }
        let request = pod.requests();
        let lack = |node: &&Node| {
            let used = if is_empty { Resources::default() } else { self.allocated(&node.metadata.name) };
            let shortages = used.shortages(&Resources::of_list(&node.status.allocatable), &request);
            let share = |it: &Shortage| i128::from(it.free) * 1000 / i128::from(it.requested);
            Some((
                shortages.into_iter().min_by_key(share).map(|worst| (share(&worst), worst))?,
                node.metadata.name.clone(),
            ))
        };
        let lacks = nodes.iter().map(lack).collect::<Option<Vec<_>>>()?;
        let ((_, worst), node) = lacks.into_iter().rev().max_by_key(|((share, _), _)| *share)?;
        let resource = &worst.resource;
        let requested = amount(&worst, worst.requested);
        let free = amount(&worst, worst.free);
        let (why, remedy) = match is_empty {
            _ if resource == "pods" => ("every suitable node runs as many pods as it may".to_owned(), "Add a node."),
            true if worst.free == 0 => (
                format!("it requests {requested} {resource}, which no suitable node offers"),
                "Add a node with that resource, or correct its name.",
            ),
            true => (
                format!("it requests {requested} {resource}, and the largest suitable node, {node}, has {free}"),
                "Lower the request, or add a larger node.",
            ),
            false => (
                format!("it requests {requested} {resource}, and the most that is free is {free}, on node {node}"),
                "Lower the requests, run fewer pods, or add a node.",
            ),
        };
        let finding =
            self.of_pod(pod, "InsufficientResources", format!("a pod fits on no node: {why}"), "resources|replicas");
        Some(finding.remedy(remedy))
    }
}
