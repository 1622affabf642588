//! The findings of `steer why`, reduced to what a release needs for its verdict.

use super::{Count, Flow, Reference};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use steersman_domain::Time;

/// The result of diagnosing the objects that a release affects.
#[derive(Clone, Debug, Default)]
pub struct ReleaseDiagnosis {
    /// The findings, worst first.
    pub findings: Vec<ReleaseFinding>,
    /// The flows whose error rate has recently risen and is still high, with their requests since the rise.
    pub failing_flows: BTreeMap<Flow, Count>,
    /// The published TCP ports of the ready pods, each with whether the program is listening on it.
    pub published_ports: BTreeMap<PublishedPort, bool>,
}

/// A container port that clients reach through a host port, a node port or a load balancer.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct PublishedPort {
    /// The workload whose pods have the port.
    pub workload: Reference,
    /// The port number inside the pod.
    pub number: u16,
}

/// Identifies a finding across diagnoses. Its text cannot do that, because it contains counts and ages.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct FindingKey {
    /// The object at the root of the problem.
    pub object: Reference,
    /// The finding's reason, such as `Crashed`.
    pub reason: String,
    /// False for a warning.
    pub is_error: bool,
}

/// One finding.
#[derive(Clone, Debug, Default)]
pub struct ReleaseFinding {
    /// Its identity.
    pub key: FindingKey,
    /// The other objects that fail because of it.
    pub affected: BTreeSet<Reference>,
    /// False if an undo would not help, as with a lost node or a certificate that has not been issued.
    pub is_undoable: bool,
    /// The time of the latest crash, failed probe or logged error that the finding is based on. `None` if it describes
    /// a state, such as a closed port.
    pub last_occurred: Option<Time>,
    /// The hostname, if the problem is that requests for it no longer match any rule. `--drop-host` waives that.
    pub unmatched_host: Option<String>,
    /// The object and the headline, on one line.
    pub summary: String,
    /// The full text, with its evidence.
    pub text: String,
}
