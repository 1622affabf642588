//! The reasons why a volume gets no standby, or stays on its node.

use steersman_domain::Str;
use steersman_domain::volume_copies::Failure;

/// A reason. The fields `volume` hold titles such as `claim data`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Obstacle {
    #[error("no other node can host the volume: the target must be ready, uncordoned, and allowed by the StorageClass")]
    NoNode,
    #[error(
        "the volume's pods have selectors that exclude the other nodes: set steersman.io/standby-on-any-node=true to \
         use those nodes anyway"
    )]
    Excluded,
    #[error("there is no node {0}")]
    UnknownNode(Str),
    #[error("node {0} is not ready")]
    NotReady(Str),
    #[error("node {0} is cordoned")]
    Cordoned(Str),
    #[error("node {0} has no volume directory")]
    NoVolumes(Str),
    #[error("the allowedTopologies of StorageClass {class} exclude node {node}")]
    Topology { class: Str, node: Str },
    #[error("pod {pod} cannot run on node {node}: {reason}")]
    Unfit { pod: Str, node: Str, reason: String },
    #[error("the volume is already on node {0}")]
    SameNode(Str),
    #[error("{volume} has no directory yet, since no pod has used it")]
    Unused { volume: String },
    #[error("{volume} is ephemeral, and is deleted with its pod")]
    Ephemeral { volume: String },
    #[error("{volume} is being restored from a backup")]
    Restoring { volume: String },
    #[error("pod {0} has no controller to recreate it: delete the pod first")]
    BarePod(Str),
    #[error("pod {pod} cannot be evicted: {reason}")]
    Budget { pod: Str, reason: String },
    #[error("{volume} is used by the same pods, but has no standby")]
    NoStandby { volume: String },
    #[error("{volume} has no standby with a complete copy")]
    NoCopy { volume: String },
    #[error("the directory of {volume} is missing")]
    Missing { volume: String },
    #[error("the pod's claims have their standbys on different nodes")]
    Scattered,
    #[error(
        "node {0} holds the volume and is ready, so there is no need to promote the standby: you can move the \
        volume without losing data"
    )]
    NotLost(Str),
    #[error("the standby of {volume} was {loss}s old when the node was lost, but maxLoss allows only {allowed}s")]
    TooOld { volume: String, loss: u64, allowed: u64 },
    #[error("pod {pod} may still be running on node {node}: waiting until the cluster considers it terminated")]
    Fence { pod: Str, node: Str },
    #[error(
        "pod {pod} may still be running on node {node}, and the node will not stop the pod on its own. Power off \
         that node, then run `kubectl taint node {node} node.kubernetes.io/out-of-service=:NoExecute`"
    )]
    Unfenced { pod: Str, node: Str },
    #[error(transparent)]
    Failed(Failure),
}
