//! The end of a pod's need for its volumes.

use crate::pod::{PodRuntimeState, Step, TerminationCause};
use steersman_domain::Pod;

/// Returns whether no container of a pod will use a volume again, given the pod's next step. An agent that stops leaves
/// the volumes mounted, since the pods of the drivers stop at the same time.
pub fn is_released(pod: &Pod, state: &PodRuntimeState, next: &Step) -> bool {
    match next {
        Step::Report { delete } => *delete,
        Step::Done => state.termination.as_ref().is_some_and(|end| end.cause == TerminationCause::Gone),
        Step::Wait { .. } => pod.is_terminal() && !state.any_alive(),
        _ => false,
    }
}
