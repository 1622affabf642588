//! The part of the agent that every feature uses: the pods of the node, the inboxes of their workers, and the writes of
//! their statuses and events. It knows no feature.

mod context;
mod events;
mod guarded;
mod inbox;
mod pauses;
mod pod_files;
mod registry;
mod shared_status;
pub(crate) mod source_watches;
mod write_queue;
pub(crate) mod writer;

use super::config::AgentConfig;
use crate::spawner::Spawner;
pub(crate) use context::{Context, DEPENDENCY_RETRY_INTERVAL, REJECTED_RETRY_INTERVAL, RETRY_INTERVAL};
pub(crate) use events::EventRecord;
pub(crate) use guarded::guarded;
pub(crate) use inbox::Inbox;
pub(crate) use pauses::{Hold, Pauses};
pub(crate) use pod_files::PodFiles;
pub(crate) use registry::{PodView, Registry};
pub(crate) use shared_status::SharedStatus;
pub(crate) use source_watches::SourceWatches;
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_application::client::{Client, Selection};
use steersman_domain::ports::{Clock, Entropy, Headroom, Runtime, Scope};
use steersman_domain::selector::{FieldRequirement, FieldSelector};
use steersman_domain::{Kind, Pod};
pub(crate) use write_queue::{PendingStatus, WriteQueue};

pub(crate) struct Core {
    pub(crate) config: AgentConfig,
    pub(crate) client: Arc<dyn Client>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) entropy: Arc<dyn Entropy>,
    pub(crate) spawner: Arc<dyn Spawner>,
    /// By their handlers.
    pub(crate) runtimes: BTreeMap<&'static str, Arc<dyn Runtime>>,
    pub(crate) registry: Arc<Registry>,
    pub(crate) pauses: Arc<Pauses>,
    pub(crate) sources: Arc<SourceWatches>,
    pub(crate) writes: Arc<WriteQueue>,
}

impl Core {
    /// Selects the pods that are bound to this node.
    pub(crate) fn pod_selection(&self) -> Selection {
        let bound =
            FieldRequirement { path: "spec.nodeName".into(), value: self.config.node_name.clone(), equal: true };
        Selection { scope: Scope::kind(Kind::Pod), fields: FieldSelector(vec![bound]), ..Selection::default() }
    }

    /// Records an event about a pod.
    pub(crate) fn record_event(&self, pod: &Pod, event: EventRecord) {
        self.writes.push_event(&self.config.node_name, pod, event, self.clock.now(), self.entropy.random());
    }

    /// Returns the free resources of the host, if a runtime measures them.
    pub(crate) async fn headroom(&self) -> Option<Headroom> {
        for runtime in self.runtimes.values() {
            if let Some(headroom) = runtime.headroom().await {
                return Some(headroom);
            }
        }
        None
    }
}
