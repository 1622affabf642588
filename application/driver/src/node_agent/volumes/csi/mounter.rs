//! The task of one volume of one pod: mounts it, keeps it up to date, and unmounts it.

use super::error::MountError;
use super::state::{Actual, Desired, Mount};
use super::{CsiNode, expansion, set_up, tear_down};
use crate::node_agent::core::EventRecord;
use crate::node_agent::volumes::ClaimReading;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::csi::CsiVolume;
use steersman_application::csi::expansion::reported_size;
use steersman_application::pod::Observation;
use steersman_domain::csi::Capability;
use steersman_domain::ports::VolumeContent;
use steersman_domain::{Backoff, Pod, Resource as _};

/// Delay after a failed call, as in the kubelet.
const RETRY: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(120));
/// Delay between two looks for a driver or an attachment.
const POLL: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));
/// Interval at which a mounted volume is measured and, if its driver asks for that, published again.
const REFRESH: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
/// Time for which a pod waits for a driver or an attachment without a warning.
const PATIENCE: Duration = Duration::from_secs(15);
/// Timeout of a measurement, during which the volume cannot be unmounted.
const USAGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Counts the failures in a row. A long wait for a driver does not delay the retry of its first call.
#[derive(Default)]
struct Failures {
    looks: u32,
    calls: u32,
}

impl Failures {
    /// Returns the delay after another failure.
    fn add(&mut self, error: &MountError) -> Duration {
        if error.is_cheap_to_retry() {
            self.looks = self.looks.saturating_add(1);
            POLL.delay(self.looks - 1)
        } else {
            self.calls = self.calls.saturating_add(1);
            RETRY.delay(self.calls - 1)
        }
    }
}

struct Mounter {
    node: CsiNode,
    mount: Arc<Mount>,
    /// The start of the task by the monotonic clock.
    started: Duration,
    /// The volume for the runtime, once it is published.
    content: Option<VolumeContent>,
    republishes: bool,
    /// The size that the claim reported when the volume was published or last expanded.
    size: i64,
}

/// Runs until the volume is unmounted and its record is removed.
pub(super) async fn run(node: CsiNode, mount: Arc<Mount>) {
    let started = node.core.clock.monotonic();
    let mut mounter = Mounter { node, mount, started, content: None, republishes: false, size: 0 };
    Box::pin(mounter.keep_mounted()).await;
    Box::pin(mounter.unmount()).await;
    mounter.node.state.remove(&mounter.mount);
}

impl Mounter {
    /// Returns once the pod has released the volume. The mount holds the sender of `changes`, so no wait can fail.
    async fn keep_mounted(&mut self) {
        let clock = Arc::clone(&self.node.core.clock);
        let mut changes = self.mount.desired.subscribe();
        let mut failures = Failures::default();
        let mut refresh = REFRESH.first;
        loop {
            let desired = changes.borrow_and_update().clone();
            let result = match desired {
                Desired::Mounted { pod, volume } => self.refresh(&pod, &volume).await,
                Desired::Unmounted => return,
                Desired::Unknown => {
                    _ = changes.changed().await;
                    continue;
                }
            };
            match result {
                Ok(()) => {
                    failures = Failures::default();
                    tokio::select! {
                        biased;
                        _ = changes.changed() => {}
                        () = clock.sleep(refresh) => refresh = REFRESH.after(refresh),
                    }
                }
                // A failed expansion changes the claim, so a change is no reason to try again at once.
                Err(error) => {
                    let delay = failures.add(&error);
                    let released =
                        async { changes.wait_for(|desired| matches!(desired, Desired::Unmounted)).await.is_ok() };
                    tokio::select! {
                        biased;
                        _ = released => {}
                        () = clock.sleep(delay) => {}
                    }
                }
            }
        }
    }

    /// Publishes, expands and measures the volume, as far as each is due.
    async fn refresh(&mut self, pod: &Pod, volume: &CsiVolume) -> Result<(), MountError> {
        if self.content.is_none() || self.republishes {
            let published = match set_up::run(&self.node, &self.mount, pod, volume).await {
                Ok(published) => published,
                Err(error) => {
                    self.report_failure(&error);
                    return Err(error);
                }
            };
            if self.content.is_none() {
                self.size = volume.bound.as_ref().map_or(0, |bound| reported_size(&bound.claim));
            }
            self.content = Some(published.content);
            self.republishes = published.must_be_repeated;
        }
        // A new pod finds its volume grown. If that fails, the pod starts with the former size.
        let expanded = expansion::run(&self.node, &self.mount, pod, volume, self.size).await;
        if let Some(content) = self.content.clone() {
            self.report(Actual::Published(content));
        }
        self.measure(volume).await;
        match expanded {
            Ok(size) => self.size = size,
            Err(error) => {
                let message = format!("failed to expand volume {}: {error}", volume.name);
                self.node.record_event(&self.mount.pod, EventRecord::warning("VolumeResizeFailed", "", message));
                return Err(error);
            }
        }
        Ok(())
    }

    fn report_failure(&self, error: &MountError) {
        let waited = self.node.core.clock.monotonic().saturating_sub(self.started);
        if self.content.is_some() {
            // The pod keeps the volume as it is.
            let message = format!("failed to republish volume {}: {error}", self.mount.name);
            self.node.record_event(&self.mount.pod, EventRecord::warning("FailedMount", "", message));
        } else if !error.is_usual_wait() || waited >= PATIENCE {
            self.report(Actual::Failed(error.to_string()));
        }
    }

    /// Sets the state of the volume, and tells the pod's worker if it has changed.
    fn report(&self, actual: Actual) {
        if *self.mount.actual.borrow() == actual {
            return;
        }
        let former = self.mount.actual.send_replace(actual.clone());
        let Some(inbox) = self.node.core.registry.inbox(&self.mount.pod) else { return };
        if actual == Actual::Unpublished {
            inbox.wake();
        } else if former != Actual::Pending {
            inbox.push(Observation::SourcesChanged);
        }
    }

    async fn measure(&self, volume: &CsiVolume) {
        let driver = self.node.state.driver(&volume.source.driver).filter(|driver| driver.has(Capability::Usage));
        let (Some(driver), Some(record), Some(bound)) = (driver, self.mount.record(), &volume.bound) else { return };
        let _only_call = self.mount.volume.is_staged.lock().await;
        let usage = self.node.call(USAGE_TIMEOUT, self.node.state.port.usage(&driver, &record)).await;
        if let Err(error) = &usage {
            tracing::debug!(volume = %volume.name, %error, "failed to measure a volume's usage");
        }
        let at = self.node.core.clock.now();
        self.mount.set_reading(usage.ok().map(|usage| (bound.claim.key(), ClaimReading { at, usage })));
    }

    /// Undoes all that the record names, however long that takes.
    async fn unmount(&self) {
        self.mount.set_reading(None);
        let mut failures = Failures::default();
        let mut last_message = String::new();
        while let Err(error) = self.try_unmount().await {
            let message = format!("failed to unmount volume {}: {error}", self.mount.name);
            let is_expected = error.is_usual_wait() && POLL.delay(failures.looks) < POLL.max;
            if !is_expected && message != last_message {
                tracing::warn!(pod = %self.mount.pod, "{message}");
                self.node.record_event(&self.mount.pod, EventRecord::warning("FailedUnmount", "", message.clone()));
                last_message = message;
            }
            self.node.core.clock.sleep(failures.add(&error)).await;
        }
    }

    async fn try_unmount(&self) -> Result<(), MountError> {
        tear_down::unpublish(&self.node, &self.mount).await?;
        self.report(Actual::Unpublished);
        tear_down::unstage(&self.node, &self.mount).await
    }
}
