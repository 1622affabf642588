//! Inbox of a pod worker. Its size is bounded: only the newest version of the object is kept, and
//! each observation is the result of a step or concerns the only running attempt of a container. It
//! also stores the last configuration of each container, the failed pulls of each image, the pod's certificates, and the
//! warnings of its volumes.

use super::certificate_state::CertificateState;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use steersman_application::pod::config::Sources;
use steersman_application::pod::{Observation, PullFailures};
use steersman_domain::{ImageReference, Map, Pod, Str, Uid};
use tokio::sync::{Notify, watch};

/// Messages since the last read.
#[derive(Debug, Default)]
pub(super) struct Messages {
    pub(super) pod: Option<Arc<Pod>>,
    pub(super) observations: VecDeque<Observation>,
}

/// The inbox of one pod worker.
#[derive(Debug)]
pub(super) struct Inbox {
    uid: Uid,
    messages: Mutex<Messages>,
    notify: Notify,
    /// Last start configuration by container.
    cached_sources: Mutex<Map<Sources>>,
    pull_failures: Mutex<BTreeMap<ImageReference, PullFailures>>,
    /// By the volume and the position of their source.
    certificates: Mutex<Map<CertificateState>>,
    /// A warning for each container whose image has volumes that end with the pod.
    unkept_volumes: Mutex<BTreeSet<String>>,
    is_terminating: watch::Sender<bool>,
    /// False while a sandbox without containers may lack its link to the router. It is locked during an attempt.
    pub(super) is_attached: tokio::sync::Mutex<bool>,
}

impl Inbox {
    pub(super) fn new(uid: Uid, is_attached: bool) -> Self {
        Inbox {
            uid,
            messages: Mutex::default(),
            notify: Notify::new(),
            cached_sources: Mutex::default(),
            pull_failures: Mutex::default(),
            certificates: Mutex::default(),
            unkept_volumes: Mutex::default(),
            is_terminating: watch::Sender::new(false),
            is_attached: tokio::sync::Mutex::new(is_attached),
        }
    }

    pub(super) fn pull_failures(&self, image: &ImageReference) -> PullFailures {
        self.pull_failures.lock().unwrap_or_else(PoisonError::into_inner).get(image).cloned().unwrap_or_default()
    }

    pub(super) fn set_pull_failures(&self, image: &ImageReference, failures: Option<PullFailures>) {
        let mut all = self.pull_failures.lock().unwrap_or_else(PoisonError::into_inner);
        all.remove(image);
        all.extend(failures.map(|failures| (image.clone(), failures)));
    }

    pub(super) fn certificate(&self, source: &str) -> CertificateState {
        self.certificates.lock().unwrap_or_else(PoisonError::into_inner).get(source).cloned().unwrap_or_default()
    }

    pub(super) fn set_certificate(&self, source: &str, state: CertificateState) {
        self.certificates.lock().unwrap_or_else(PoisonError::into_inner).insert(source, state);
    }

    pub(super) fn unkept_volumes(&self) -> Vec<String> {
        self.unkept_volumes.lock().unwrap_or_else(PoisonError::into_inner).iter().cloned().collect()
    }

    pub(super) fn add_unkept_volumes(&self, warning: String) {
        self.unkept_volumes.lock().unwrap_or_else(PoisonError::into_inner).insert(warning);
    }

    /// Ends the pulls of the pod, which would delay its termination.
    pub(super) fn begin_termination(&self) {
        self.is_terminating.send_replace(true);
    }

    /// Returns once the pod terminates.
    pub(super) async fn terminating(&self) {
        // The sender outlives the wait, which therefore cannot fail.
        _ = self.is_terminating.subscribe().wait_for(|is_terminating| *is_terminating).await;
    }

    pub(super) fn uid(&self) -> &Uid {
        &self.uid
    }

    /// Stores the start configuration of a container, for restarts while the API is unreachable.
    pub(super) fn store_sources(&self, container: &Str, sources: &Sources) {
        let mut cached_sources = self.cached_sources.lock().unwrap_or_else(PoisonError::into_inner);
        cached_sources.insert(container.clone(), sources.clone());
    }

    /// Returns the last start configuration of a container.
    pub(super) fn last_sources(&self, container: &str) -> Option<Sources> {
        self.cached_sources.lock().unwrap_or_else(PoisonError::into_inner).get(container).cloned()
    }

    /// Delivers a newer version of the object. Older versions are ignored.
    pub(super) fn update_pod(&self, pod: &Arc<Pod>) {
        let mut messages = self.lock();
        let newer = messages.pod.as_ref().is_none_or(|p| p.metadata.resource_version < pod.metadata.resource_version);
        if newer {
            messages.pod = Some(Arc::clone(pod));
        }
        drop(messages);
        self.notify.notify_one();
    }

    pub(super) fn push(&self, observation: Observation) {
        let mut messages = self.lock();
        // These observations only trigger a refresh, so duplicates are dropped.
        let repeated = observation == Observation::SourcesChanged && messages.observations.contains(&observation);
        if !repeated {
            messages.observations.push_back(observation);
        }
        drop(messages);
        self.notify.notify_one();
    }

    /// Makes the worker publish the status again, after a change of its node.
    pub(super) fn wake(&self) {
        self.notify.notify_one();
    }

    pub(super) fn take(&self) -> Messages {
        std::mem::take(&mut *self.lock())
    }

    /// Waits for a message. Cancel-safe.
    pub(super) async fn wait_for_message(&self) {
        self.notify.notified().await;
    }

    fn lock(&self) -> MutexGuard<'_, Messages> {
        self.messages.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
