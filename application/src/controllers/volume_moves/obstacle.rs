//! The reasons why a volume gets no standby, or stays on its node.

use steersman_domain::Str;
use steersman_domain::volume_copies::Failure;

/// A reason. The fields `volume` hold titles such as `claim data`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Obstacle {
    #[error("no other node can take it: that node must be ready, uncordoned, and allowed by the StorageClass")]
    NoNode,
    #[error("the selectors of its pods exclude the other nodes: steersman.io/standby-on-any-node=true allows them")]
    Excluded,
    #[error("there is no node {0}")]
    UnknownNode(Str),
    #[error("node {0} is not ready")]
    NotReady(Str),
    #[error("node {0} is cordoned")]
    Cordoned(Str),
    #[error("node {0} has no directory for volumes")]
    NoVolumes(Str),
    #[error("the allowedTopologies of StorageClass {class} exclude node {node}")]
    Topology { class: Str, node: Str },
    #[error("pod {pod} cannot run on node {node}: {reason}")]
    Unfit { pod: Str, node: Str, reason: String },
    #[error("the volume is on node {0} already")]
    SameNode(Str),
    #[error("{volume} has no directory yet, since no pod has used it")]
    Unused { volume: String },
    #[error("{volume} ends with its pod")]
    Ephemeral { volume: String },
    #[error("{volume} is being restored from a backup")]
    Restoring { volume: String },
    #[error("pod {0} has no controller that would create it again: delete it first")]
    BarePod(Str),
    #[error("pod {pod} cannot be evicted: {reason}")]
    Budget { pod: Str, reason: String },
    #[error("{volume} belongs to the same pods, and has no standby")]
    NoStandby { volume: String },
    #[error("{volume} has no standby with a complete copy")]
    NoCopy { volume: String },
    #[error("{volume} has lost its directory")]
    Missing { volume: String },
    #[error("the standbys of the pod's claims are on different nodes")]
    Scattered,
    #[error("node {0} has the volume and is ready, so a move loses nothing")]
    NotLost(Str),
    #[error("the standby of {volume} was {loss}s old when the node was lost, and maxLoss allows {allowed}s")]
    TooOld { volume: String, loss: u64, allowed: u64 },
    #[error("pod {pod} may still run on node {node}, until the cluster counts it as terminated")]
    Fence { pod: Str, node: Str },
    #[error(
        "pod {pod} may still run on node {node}, which does not stop it. Switch that node off, and then run \
         `kubectl taint node {node} node.kubernetes.io/out-of-service=:NoExecute`"
    )]
    Unfenced { pod: Str, node: Str },
    #[error(transparent)]
    Failed(Failure),
}
