//! Publishes the range of cluster IPs as the ServiceCIDR `kubernetes`.

use super::api_access::ApiBoard;
use crate::client::{Part, Write};
use crate::controllers::{Moment, Outcome, Reconciler};
use crate::snapshot::Snapshot;
use serde_json::json;
use std::sync::Arc;
use steersman_domain::Key;
use steersman_domain::dynamic::Dynamic;
use steersman_domain::dynamic::builtin::SERVICE_CIDR;
use steersman_domain::ports::Change;

const NAME: &str = "kubernetes";

/// Creates the object if it is missing, and corrects it. Without a range on the board it does nothing.
#[derive(Clone, Debug)]
pub(crate) struct DefaultServiceCidr(pub(crate) Arc<ApiBoard>);

impl Reconciler for DefaultServiceCidr {
    fn name(&self) -> &'static str {
        "kubernetes-service-cidr-controller"
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        if SERVICE_CIDR.contains(change.key()) { self.all(snapshot) } else { Vec::new() }
    }

    fn all(&self, _: &Snapshot) -> Vec<Key> {
        vec![SERVICE_CIDR.key("", NAME)]
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, now: Moment) -> Outcome {
        let mut outcome = Outcome::default();
        let Some(range) = self.0.service_cidr() else { return outcome };
        let spec = json!({"cidrs": [range]});
        let Some(old) = snapshot.object(key) else {
            let object = json!({"apiVersion": "networking.k8s.io/v1", "kind": "ServiceCIDR", "metadata": {"name": NAME}, "spec": spec});
            outcome.writes.extend(SERVICE_CIDR.object(object).ok().map(Write::Create));
            return outcome;
        };
        let Some(dynamic) = Dynamic::of(old).filter(|_| !old.meta().is_deleting()) else { return outcome };
        let value = dynamic.value();
        if value["spec"] != spec {
            // The range of an object is immutable.
            outcome.writes.push(super::cleanup::delete(old));
        } else if value["status"]["conditions"].is_null() {
            let ready = json!({"type": "Ready", "status": "True", "reason": "", "lastTransitionTime": now.time.truncated(),
                "message": "Kubernetes default Service CIDR is ready"});
            outcome.writes.push(Write::Update(dynamic.with_status(&json!({"conditions": [ready]})), Part::Status));
        }
        outcome
    }
}
