//! Wait reasons and scheduling phases of pods, and outcomes of scheduling attempts.

/// The event that a pending pod waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitReason {
    /// Earlier pods in the queue.
    Turn,
    /// The back-off after a failed bind.
    BackOff,
    /// A change that makes a node feasible.
    Change,
    /// The same, or a change of its volumes.
    ChangeOrVolumes,
    /// The preempted pods.
    Victims,
    /// The removal of its scheduling gates.
    SchedulingGates,
    /// The provisioning of its volumes.
    Volumes,
}

impl WaitReason {
    /// Returns the reason as text.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            WaitReason::Turn => "its turn",
            WaitReason::BackOff => "the back-off after a failed bind",
            WaitReason::Change => "a new or changed node, or a pod to terminate",
            WaitReason::ChangeOrVolumes => "its volumes, a new or changed node, or a pod to terminate",
            WaitReason::Victims => "the preempted pods to terminate",
            WaitReason::SchedulingGates => "its scheduling gates to be removed",
            WaitReason::Volumes => "its volumes to be provisioned",
        }
    }
}

/// Scheduling phase of a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// It has a node.
    Bound,
    /// It is ready for the next pass.
    Queued,
    /// It is retried after a delay.
    BackingOff,
    /// It needs a change in the cluster.
    Unschedulable,
}

impl Phase {
    /// Returns the name of the phase in responses of the API.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Phase::Bound => "Bound",
            Phase::Queued => "Queued",
            Phase::BackingOff => "BackingOff",
            Phase::Unschedulable => "Unschedulable",
        }
    }
}

impl From<Option<WaitReason>> for Phase {
    fn from(wait: Option<WaitReason>) -> Self {
        match wait {
            None => Phase::Bound,
            Some(WaitReason::Turn) => Phase::Queued,
            Some(WaitReason::BackOff) => Phase::BackingOff,
            Some(
                WaitReason::Change
                | WaitReason::ChangeOrVolumes
                | WaitReason::Victims
                | WaitReason::SchedulingGates
                | WaitReason::Volumes,
            ) => Phase::Unschedulable,
        }
    }
}

/// Outcome of a scheduling attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The pod was bound to a node.
    Placed,
    /// Rebalancing evicted the pod.
    Moved,
    /// The pod stays pending.
    NotPlaced,
}

impl Outcome {
    /// Returns the name of the outcome in responses of the API.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Outcome::Placed => "Placed",
            Outcome::Moved => "Moved",
            Outcome::NotPlaced => "NotPlaced",
        }
    }
}
