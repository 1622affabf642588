//! Nodes that are lost or short of something.

use crate::checks::check_key;
use crate::checks::storage::{backups, pod_claims, standbys};
use crate::facts::blame;
use crate::facts::node_state::{NOT_READY, ROUTER_REMEDY, cordoned, cut_off, has_failed_disk};
use crate::finding::{Finding, named};
use crate::view::{GRACE, View};
use steersman_application::fencing::suspended_seconds;
use steersman_application::network::link::LINK_DOWN;
use steersman_application::network::policy::missing_router;
use steersman_domain::container_network::ROUTE_CONFLICT;
use steersman_domain::meta::condition;
use steersman_domain::{Condition, Key, Kind, Node, Pod, Resource as _};

const DISK_REMEDY: &str =
    "Check `dmesg` on its host, and repair the disk. The node becomes ready again once it can write to the disk.";

/// Returns the remedy for a type of condition that means trouble when it is true, and `None` for other types.
fn remedy_for(condition: &Condition) -> Option<&'static str> {
    let remedy = match condition.kind.as_str() {
        "MemoryPressure" => "Give its pods memory limits and realistic requests, or move some of them to other nodes.",
        "DiskPressure" => "Free up disk space on the node. Images, logs and emptyDir volumes usually take the most.",
        "PIDPressure" => "Find the pod that starts too many processes.",
        "NetworkUnavailable" => "Check its network plugin.",
        ROUTE_CONFLICT => {
            "If that route is still needed, for example for a VPN, renumber its network, or move to a new cluster \
             whose --cluster-cidr no host uses. Otherwise, remove the route."
        }
        LINK_DOWN => {
            "If steer is running on that host, open that TCP port in its firewall, and check the address. Use \
             --tunnel-port to change the port."
        }
        Node::PART_DOWN => "Check the steer log on its host. If this persists, restart steer there.",
        "LoopbackAddress" => {
            "Restart the node with an address that the other hosts can reach. Run `ip address` on its host to list \
             its addresses."
        }
        // Kubernetes' node problem detector sets conditions such as KernelDeadlock and ReadonlyFilesystem.
        kind if kind.ends_with("Deadlock") || kind.ends_with("Filesystem") || kind.starts_with("Frequent") => {
            "Drain the node, and check its system log."
        }
        _ => return None,
    };
    Some(remedy)
}

/// Returns a finding for each condition by which a ready node reports trouble.
fn troubles(node: &Node) -> Vec<Finding> {
    let mut findings = Vec::new();
    for condition in &node.status.conditions {
        if condition.is_true()
            && let Some(remedy) = remedy_for(condition)
        {
            let cause = format!("the node reports {}: {}", condition.kind, condition.message);
            let finding = Finding::error(&node.key(), &condition.kind, cause);
            findings.push(finding.remedy(remedy).since(condition.last_transition_time));
        }
    }
    findings
}

pub(crate) fn check_node(view: &View<'_>, node: &Node) -> Vec<Finding> {
    if let Some(finding) = cut_off(view, node) {
        return vec![finding];
    }
    if !node.is_ready() {
        return Vec::from_iter(unready_node(view, node));
    }
    let key = node.key();
    let mut findings = troubles(node);
    findings.extend(backups::kept_aside(node));
    // The remaining states may be intended, so they are only reported to a user who asks for this node.
    if !view.is_subject(&key) {
        return findings;
    }
    if let Some(network) = missing_router(&node.status.conditions) {
        let cause = "the node has no router, so it cannot start any pod that a NetworkPolicy selects";
        findings.push(Finding::warning(&key, &network.reason, cause).evidence(&network.message).remedy(ROUTER_REMEDY));
    }
    if node.spec.unschedulable {
        findings.push(cordoned(node).into_warning());
    }
    findings
}

fn unready_node(view: &View<'_>, node: &Node) -> Option<Finding> {
    let ready = condition(&node.status.conditions, "Ready");
    let status = ready.map_or("", |ready| &ready.status);
    let has_failed_disk = has_failed_disk(node);
    // A new node takes a while to become ready. The status Unknown shows that it has fallen silent instead.
    if status != "Unknown" && !has_failed_disk && !view.is_older(node.metadata.creation_timestamp, GRACE * 4) {
        return None;
    }
    let since = ready.and_then(|ready| ready.last_transition_time).or(node.metadata.creation_timestamp);
    let age = view.age(since);
    let message = ready.map_or("its agent has never reported", |ready| &ready.message);
    let mut finding = if status == "False" {
        let remedy = if has_failed_disk { DISK_REMEDY } else { "Check the log of its agent or kubelet." };
        Finding::error(&node.key(), NOT_READY, format!("the node has not been ready for {age}: {message}"))
            .remedy(remedy)
    } else {
        Finding::error(&node.key(), NOT_READY, format!("the node has been unreachable for {age}: {message}"))
            .remedy("Check its power, network and agent. If it is gone for good, delete the node.")
    };
    if let Some(healthy) = condition(&node.status.conditions, "Healthy")
        && !healthy.is_true()
    {
        finding = finding.evidence(format!("{}: {}", healthy.reason, healthy.message));
    }
    Some(finding.since(since))
}

/// Reports that the node of a pod is not ready, or no longer exists.
pub(crate) fn lost_node(view: &View<'_>, pod: &Pod) -> Vec<Finding> {
    if pod.is_ready() && !pod.metadata.is_deleting() {
        return Vec::new();
    }
    let key = Key::cluster(Kind::Node, &pod.spec.node_name);
    let need = format!("a pod of {} is assigned to it", named(&view.workload(pod)));
    if let Some(missing) = view.missing(&key, &need) {
        return vec![blame::template(view, missing, pod)];
    }
    let mut findings = check_key(view, &key);
    findings.retain(|finding| finding.reason == NOT_READY);
    if !findings.is_empty() {
        let promotions = standbys::promotions(view, pod);
        findings.extend(if promotions.is_empty() { not_replaced(view, pod) } else { promotions });
    }
    findings
}

/// Explains a pod that stays on its unreachable node, because the cluster has suspended its fencing.
fn not_replaced(view: &View<'_>, pod: &Pod) -> Vec<Finding> {
    let name = &pod.spec.node_name;
    let ready = view.get::<Node>("", name).and_then(|node| condition(&node.status.conditions, "Ready"));
    if suspended_seconds(pod).is_none() || ready.is_none_or(|ready| ready.status != "Unknown") {
        return Vec::new();
    }
    // A replacement would not start without its data.
    let of_claims = pod_claims::check_claims_of(view, pod);
    if !of_claims.is_empty() {
        return of_claims;
    }
    let cause = format!("a pod cannot be replaced, because it may still be running on node {name}");
    let remedy = format!(
        "If that machine is powered off, run `kubectl taint node {name} \
         node.kubernetes.io/out-of-service=off:NoExecute`, or delete the node."
    );
    vec![blame::of_pod(view, pod, "NotReplaced", cause).remedy(remedy)]
}
