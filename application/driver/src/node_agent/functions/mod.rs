//! The host program's worker types. The node advertises each one with a label, which the pods select.
//! Withdrawing the labels is how a host stops taking work.

mod drain;

use super::core::Core;
use std::collections::BTreeSet;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::jobs::{OFFERED, offered_label};
use steersman_domain::{Node, Str};
use tokio::sync::watch;

/// The names of worker types.
pub(crate) type FunctionNames = BTreeSet<Str>;

/// The connection between an agent and its host program.
#[derive(Clone, Debug, Default)]
pub struct HostFunctions {
    /// The registered names. `None` if the node does not run functions.
    pub names: Option<watch::Receiver<FunctionNames>>,
    /// Becomes `Some(deadline)` to make the agent finish its running jobs, and then stop.
    pub drain: Option<watch::Receiver<Option<Duration>>>,
}

pub(super) struct FunctionOffers {
    core: Arc<Core>,
    host: HostFunctions,
    is_withdrawn: watch::Sender<bool>,
    /// The names in the node's labels, as last written.
    advertised: watch::Sender<FunctionNames>,
}

impl FunctionOffers {
    pub(super) fn new(core: &Arc<Core>, host: HostFunctions) -> Self {
        FunctionOffers {
            core: Arc::clone(core),
            host,
            is_withdrawn: watch::Sender::new(false),
            advertised: watch::Sender::default(),
        }
    }

    /// Returns the names that the node should advertise.
    pub(super) fn wanted(&self) -> FunctionNames {
        match &self.host.names {
            Some(names) if !*self.is_withdrawn.borrow() => names.borrow().clone(),
            Some(_) | None => FunctionNames::new(),
        }
    }

    fn has_functions(&self) -> bool {
        self.host.names.as_ref().is_some_and(|names| !names.borrow().is_empty())
    }

    /// Returns whether the node's labels need an update.
    pub(super) fn is_outdated(&self) -> bool {
        *self.advertised.borrow() != self.wanted()
    }

    /// Waits until the node should advertise something other than `names`.
    pub(super) async fn changed_from(&self, names: &FunctionNames) {
        let Some(mut registered) = self.host.names.clone() else { return pending().await };
        let mut is_withdrawn = self.is_withdrawn.subscribe();
        while self.wanted() == *names {
            tokio::select! {
                biased;
                _ = is_withdrawn.changed() => {}
                Ok(()) = registered.changed() => {}
            }
        }
    }

    /// Records that the node's labels match `names`.
    pub(super) fn confirm(&self, names: FunctionNames) {
        self.advertised.send_replace(names);
    }
}

/// Makes a node's function labels match `names`. This also removes labels left over from an earlier start.
pub(super) fn set_labels(node: &mut Node, names: &FunctionNames) {
    let labels = &mut node.metadata.labels;
    let stale: Vec<Str> = labels.keys().filter(|label| is_stale(label, names)).cloned().collect();
    for label in stale {
        labels.remove(&label);
    }
    for name in names {
        labels.insert(offered_label(name), "true".into());
    }
}

/// Returns whether a label offers a function that the node no longer has.
fn is_stale(label: &str, names: &FunctionNames) -> bool {
    label.strip_prefix(OFFERED).is_some_and(|name| !names.contains(name))
}
