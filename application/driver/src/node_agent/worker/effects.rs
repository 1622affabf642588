//! The side effects of a worker's steps. Each effect is a task that reports its result to the worker's inbox.

use crate::node_agent::core::Context;
use crate::node_agent::features::{Features, PodState};
use crate::spawner::SpawnHandle;
use std::net::Ipv4Addr;
use std::sync::Arc;
use steersman_domain::ports::Runtime;
use steersman_domain::{Container, ProbeKind, Shared as Sub, Str};

/// A background task; a newer one of the same kind replaces it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    Sandbox,
    Volumes,
    Credentials,
    Start(Str),
    Ports(Str),
    Probe(Str, ProbeKind),
    Drain,
    Stop(Str),
    Departure,
}

/// The tasks of a pod. They are few, so a list is smaller than a tree.
#[derive(Default)]
pub(super) struct Effects(pub(super) Vec<(Effect, SpawnHandle)>);

impl Effects {
    /// Aborts the tasks that `is_ended` selects.
    pub(super) fn end(&mut self, is_ended: impl Fn(&Effect) -> bool) {
        self.0.retain(|(effect, _)| !is_ended(effect));
    }

    pub(super) fn remove(&mut self, effect: &Effect) {
        self.end(|other| other == effect);
    }
}

/// The input of an effect that uses features of the node.
pub(super) struct EffectInput {
    pub(super) context: Context,
    pub(super) features: Arc<Features>,
    pub(super) state: Arc<PodState>,
}

/// Parameters for starting or stopping a container.
pub(super) struct ContainerTarget {
    pub(super) runtime: Arc<dyn Runtime>,
    pub(super) ip: Ipv4Addr,
    pub(super) container: Sub<Container>,
    pub(super) attempt: u32,
}
