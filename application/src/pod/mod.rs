//! The state machine of a pod on its node. It decides what the node agent does next for one pod,
//! from the pod, what was observed about it, and the time. It is synchronous and does nothing
//! itself: the agent in `steersman-driver` carries out each [`Step`] and reports its result as an
//! [`Observation`]. A lost response or a restarted agent therefore only costs time.
//!
//! # Example
//!
//! A pod with the container `web`, which listens on port 80, is bound to the node and later
//! deleted:
//!
//! | Observation | Step returned by [`next()`] |
//! |---|---|
//! | | `RunSandbox` |
//! | `Sandbox(Ok(…))` | `Start` of `web`, attempt 0 |
//! | `Started` | `ProbePorts` |
//! | `PortsOpen`: the pod is ready | `Wait` |
//! | the pod is marked for deletion, with 30 seconds of grace | `Begin`, then `Drain` for 15 seconds at most |
//! | `Drained` | `Stop` of `web`, with SIGKILL at the end of the 30 seconds |
//! | `Exited` | `RemoveSandbox` |
//! | `Removed(Ok(()))` | `Report`: writes the final status and deletes the object |
//! | `Reported` | `Done` |
//!
//! The worker calls [`PodRuntimeState::begin`] when it starts a step, and
//! [`PodRuntimeState::observe`] for each observation. [`status()`] turns the state into the pod
//! status at any time.
//!
//! # States
//!
//! The sandbox comes first, then the volumes, then the containers in their order:
//!
//! ```text
//!         RunSandbox            Sandbox(Ok)         RemoveSandbox            Removed(Ok)
//! Absent ────────────► Creating ────────────► Ready ──────────────► Removing ────────────► Absent
//!    ▲                  │  ▲                    │                    ▲    │
//!    └── Sandbox(Err) ──┘  │                    │ SandboxLost        │    │ Removed(Err)
//!                          │                    ▼                    │    │
//!                          └─── RunSandbox ─── Lost ─ RemoveSandbox ─┘    │
//!                                               ▲                         │
//!                                               └─────────────────────────┘
//! ```
//!
//! A reboot, a power failure and a killed shim all end in `SandboxLost`, at the latest when a
//! container is to start. In the new sandbox the pod starts over with its init containers. If that
//! would run a container with `restartPolicy: Never` twice, the pod fails instead.
//!
//! Each container:
//!
//! ```text
//!            Start              Started             Exited or Vanished
//! Waiting ──────────► Starting ─────────► Running ────────────────────► Exited
//!    ▲                 │  │ ▲                                            ▲ │
//!    └─────────────────┘  │ │                                            │ │
//!    StartFailed(Blocked) └─┼─ StartFailed(CannotRun) ───────────────────┘ │
//!                           └─ Start, after the back-off ──────────────────┘
//! ```
//!
//! In a runtime with images, `Start` begins with the pull, whose decisions are in `pull.rs`. A
//! missing image is one of the reasons for `Blocked`.
//!
//! Containers also go back to `Waiting` when they were stopped for a new image, when init
//! containers must run again in a new sandbox, and when a restarted agent finds them interrupted.
//!
//! The termination of a pod has one of four causes ([`TerminationCause`]):
//!
//! ```text
//! Begin ─► Drain ─► Stop: containers together, then sidecars, the last one first ─┐
//! ┌───────────────────────────────────────────────────────────────────────────────┘
//! ├─ Deleted ───────────► RemoveSandbox ─► Report, which deletes the object ─► Done
//! ├─ AgentStop ─────────► RemoveSandbox ─► Report ─► Done (volumes, and an ended pod's logs, stay)
//! ├─ Gone (no Drain) ───► RemoveSandbox ─► Done
//! └─ DeadlineExceeded ──► Release ─► Wait, until the pod is deleted
//! ```
//!
//! All times at which the machine continues by itself are variants of `Deadline` in `deadlines.rs`.
//!
//! # Add a step
//!
//! The matches are exhaustive, so the compiler names each place after the first one.
//!
//! 1. Add the variant to [`Step`], and one for its result to [`Observation`].
//! 2. Return it where it is due: in `next.rs`, or in `termination.rs` if the pod terminates.
//! 3. In `state/observe.rs`, record in `begin` that it has started and in `observe` what came of
//!    it. A step that has started must not be due again.
//! 4. Carry it out in `Worker::perform` of the node agent.
//! 5. Test it in `tests/machine.rs`, which needs neither runtime nor clock.

mod backoff;
mod compose;
pub mod config;
mod container_run;
mod deadlines;
mod ephemeral;
mod exits;
mod merge;
mod next;
mod observation;
mod outcome;
mod pull;
mod resize;
mod roles;
mod state;
mod status;
mod step;
mod termination;
#[cfg(test)]
mod tests;

pub(crate) use backoff::BACKOFF_RESET_AFTER;
pub use compose::stop_delay;
pub use container_run::{ContainerPhase, ContainerRun, ProbeState, ProbeStates, Running};
pub(crate) use exits::{INTERRUPTED, REPLACED, STATUS_UNKNOWN, is_function};
pub use exits::{is_recycling, length_of_run};
pub use merge::{merge, update_transition_times, was_overwritten};
pub use next::{deletion_grace, grace, next};
pub use observation::{Block, Observation, StartFailure};
pub use pull::{ImageStep, PULL_PROGRESS, PullFailures, image_reference, image_step, volume_image_reference};
pub use resize::{Enactment, Resize, Unallocated};
pub use roles::{has_containers, tcp_ports};
pub use state::{PodRuntimeState, SandboxState, Termination};
pub use status::{back_off_event, closed_port_message, status};
pub use step::{Step, TerminationCause};
