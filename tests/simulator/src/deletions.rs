//! Records which controllers delete which pods. The history shows them as a single writer, but only
//! some must respect disruption budgets.

use crate::oracle::Oracle;
use crate::plan::Bug;
use crate::volumes::bugs::{MOVE_CONTROLLER, plant};
use parking_lot::Mutex;
use std::sync::Arc;
use steersman_application::client::{ApiError, Write};
use steersman_application::controllers::{Moment, Outcome, Reconciler};
use steersman_application::snapshot::Snapshot as Cluster;
use steersman_domain::ports::Change;
use steersman_domain::{Key, Kind, Pod};

/// The controller that drains tainted nodes. It evicts pods, so ready ones only go within their
/// budgets.
pub(crate) const NODE_CONTROLLER: &str = "node-controller";

/// A controller whose deletions are reported to the oracle.
pub(crate) struct ObservedReconciler {
    pub(crate) reconciler: Box<dyn Reconciler>,
    pub(crate) oracle: Arc<Mutex<Oracle>>,
    pub(crate) bug: Option<Bug>,
}

impl Reconciler for ObservedReconciler {
    fn name(&self) -> &'static str {
        self.reconciler.name()
    }

    fn triggers(&self, change: &Change, cluster: &Cluster) -> Vec<Key> {
        self.reconciler.triggers(change, cluster)
    }

    fn all(&self, cluster: &Cluster) -> Vec<Key> {
        self.reconciler.all(cluster)
    }

    fn reconcile(&mut self, cluster: &Cluster, key: &Key, now: Moment) -> Outcome {
        let mut outcome = self.reconciler.reconcile(cluster, key, now);
        if self.reconciler.name() == MOVE_CONTROLLER {
            plant(self.bug, cluster, &mut outcome);
        }
        for write in &mut outcome.writes {
            let (Write::Delete(pod, _) | Write::Evict(pod, _)) = &*write else { continue };
            if pod.kind == Kind::Pod
                && let Some(pod) = cluster.get::<Pod>(&pod.namespace, &pod.name)
            {
                self.oracle.lock().record_deletion(&pod.metadata.uid, self.reconciler.name());
            }
            if let (Some(Bug::UncheckedBudgets), Write::Evict(pod, options)) = (self.bug, &*write) {
                *write = Write::Delete(pod.clone(), options.clone());
            }
        }
        outcome
    }

    fn answered(&mut self, key: &Key, error: Option<&ApiError>) {
        self.reconciler.answered(key, error);
    }
}
