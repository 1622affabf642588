//! Pods of a node as preemption sees them.

use crate::scheduling::demand::Load;
use crate::scheduling::gpus::Device;
use std::sync::Arc;
use steersman_domain::Time;

/// A pod as preemption sees it.
#[derive(Clone, Debug)]
pub(crate) struct VictimCandidate {
    pub(crate) slot: u32,
    pub(crate) load: Arc<Load>,
    pub(crate) device: Device,
    pub(crate) started: Option<Time>,
    /// True if it terminates already, or is about to be preempted.
    pub(crate) is_terminating: bool,
}
