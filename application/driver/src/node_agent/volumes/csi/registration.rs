//! Registers the drivers whose sockets appear on the node, and keeps the API informed. It looks for sockets only while
//! the node has a driver, a pod that may bring one, or a volume that needs one.

use super::{CsiNode, reaches_registry, report};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_application::csi::node::topology_conflict;
use steersman_domain::csi::{Driver, DriverError, RegistrationSocket};
use steersman_domain::{Backoff, Str};

/// Interval of the looks for sockets, as in the kubelet.
const INTERVAL: Duration = Duration::from_secs(1);
/// Interval at which unchanged drivers are compared with the API, where the Node may have been replaced.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);
/// Minimum interval at which a driver is asked for its limit again, as in Kubernetes.
const MIN_LIMIT_INTERVAL: Duration = Duration::from_secs(10);
/// Timeout of a call of a plugin. Other plugins wait meanwhile.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Delay before a socket is tried again. A plugin that was killed leaves its socket behind.
const RETRY: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));

#[derive(Debug, thiserror::Error)]
enum RegistrationError {
    #[error(
        "the driver's topology label {0} conflicts with the node's label: remove the node's label if no volume needs it"
    )]
    Topology(Str),
    #[error(transparent)]
    Driver(#[from] DriverError),
    #[error(transparent)]
    Api(#[from] ApiError),
}

impl RegistrationError {
    /// Returns whether the error is permanent and is reported to the plugin. A registrar then exits with the message.
    fn is_refusal(&self) -> bool {
        match self {
            RegistrationError::Topology(_) => true,
            RegistrationError::Driver(error) => matches!(error, DriverError::Unsupported(_)),
            RegistrationError::Api(error) => matches!(error, ApiError::Invalid { .. } | ApiError::Forbidden { .. }),
        }
    }
}

enum Plugin {
    /// `due` is the time of the next attempt, by the monotonic clock.
    Waiting { failures: u32, due: Duration },
    /// During an update, a driver may have two sockets. The one with the later `since` counts. `limit_due` is the time
    /// at which its limit may have to be read again.
    Registered { driver: Arc<Driver>, since: Duration, limit_due: Duration },
}

struct Registration {
    node: CsiNode,
    plugins: BTreeMap<RegistrationSocket, Plugin>,
    /// Time of the last report, by the monotonic clock.
    reported_at: Duration,
}

/// Runs until it is dropped.
pub(crate) async fn run(node: CsiNode) {
    let clock = Arc::clone(&node.core.clock);
    let state = Arc::clone(&node.state);
    let mut registration = Registration { node, plugins: BTreeMap::new(), reported_at: clock.monotonic() };
    loop {
        Box::pin(registration.follow_sockets()).await;
        Box::pin(registration.update_limits()).await;
        Box::pin(registration.report()).await;
        if registration.is_idle() {
            state.wake.notified().await;
        } else {
            tokio::select! {
                biased;
                () = state.wake.notified() => {}
                () = clock.sleep(INTERVAL) => {}
            }
        }
    }
}

impl Registration {
    fn is_idle(&self) -> bool {
        let state = &self.node.state;
        if !self.plugins.is_empty() || state.has_mounts() || state.is_outdated.load(Ordering::SeqCst) {
            return false;
        }
        let pods = self.node.core.registry.all();
        !pods.iter().flat_map(|(_, pod)| &pod.spec.volumes).any(|volume| reaches_registry(volume))
    }

    /// Returns the registered drivers with a candidate, in the order of their names.
    fn drivers(&self, candidate: Option<&Arc<Driver>>) -> Vec<Arc<Driver>> {
        let mut registered = Vec::new();
        for plugin in self.plugins.values() {
            if let Plugin::Registered { driver, since, .. } = plugin {
                registered.push((*since, driver));
            }
        }
        registered.sort_by_key(|(since, _)| *since);
        let mut by_name = BTreeMap::new();
        for driver in registered.into_iter().map(|(_, driver)| driver).chain(candidate) {
            by_name.insert(&driver.name, Arc::clone(driver));
        }
        by_name.into_values().collect()
    }

    async fn follow_sockets(&mut self) {
        let sockets = match self.node.call(TIMEOUT, self.node.state.port.sockets()).await {
            Ok(sockets) => sockets,
            Err(error) => {
                tracing::debug!(%error, "failed to list CSI driver sockets");
                return;
            }
        };
        let known = self.plugins.len();
        self.plugins.retain(|socket, _| sockets.contains(socket));
        if self.plugins.len() < known {
            self.publish_drivers();
        }
        for socket in sockets {
            let now = self.node.core.clock.monotonic();
            let failures = match self.plugins.get(&socket) {
                None => 0,
                Some(Plugin::Waiting { failures, due }) if *due <= now => *failures,
                Some(Plugin::Waiting { .. } | Plugin::Registered { .. }) => continue,
            };
            let plugin = self.try_socket(&socket, failures).await;
            self.plugins.insert(socket, plugin);
            self.publish_drivers();
        }
    }

    /// Gives the drivers to the volumes, and has them reported. A failed registration may have left a part of a report.
    fn publish_drivers(&self) {
        self.node.state.set_drivers(self.drivers(None));
        self.node.state.is_outdated.store(true, Ordering::SeqCst);
    }

    async fn try_socket(&self, socket: &RegistrationSocket, failures: u32) -> Plugin {
        let node = &self.node;
        let error = match self.register(socket).await {
            Ok(driver) => {
                tracing::info!(node = %node.core.config.node_name, driver = %driver.name, "registered a CSI driver");
                let since = node.core.clock.monotonic();
                return Plugin::Registered { driver, since, limit_due: since + MIN_LIMIT_INTERVAL };
            }
            Err(error) => error,
        };
        // The first attempts often come before the driver listens, and a dead socket fails for ever.
        if failures == 3 || failures == 0 && error.is_refusal() {
            tracing::warn!(socket = %socket.name, %error, "failed to register a CSI driver");
        }
        if error.is_refusal() {
            let refusal = error.to_string();
            let _exits = node.call(TIMEOUT, node.state.port.answer(socket, Some(&refusal))).await;
        }
        let due = node.core.clock.monotonic() + RETRY.delay(failures);
        Plugin::Waiting { failures: failures.saturating_add(1), due }
    }

    async fn register(&self, socket: &RegistrationSocket) -> Result<Arc<Driver>, RegistrationError> {
        let node = &self.node;
        let driver = Arc::new(node.call(TIMEOUT, node.state.port.describe(socket)).await?);
        let object = report::read_node(node).await?;
        if let Some(label) = topology_conflict(&object, &driver) {
            return Err(RegistrationError::Topology(label.clone()));
        }
        let drivers = self.drivers(Some(&driver));
        report::drivers(node, &drivers).await?;
        node.call(TIMEOUT, node.state.port.answer(socket, None)).await?;
        Ok(driver)
    }

    /// Reads the limits of the drivers whose CSIDriver asks for that. Other devices of a machine can take their slots.
    async fn update_limits(&mut self) {
        let node = &self.node;
        let mut has_changed = false;
        for (socket, plugin) in &mut self.plugins {
            let Plugin::Registered { driver, limit_due, .. } = plugin else { continue };
            let now = node.core.clock.monotonic();
            if now < *limit_due {
                continue;
            }
            let spec = node.spec_of(driver).await.unwrap_or_default();
            let interval = spec.limit_update_seconds.map(Duration::from_secs);
            *limit_due = now.saturating_add(interval.unwrap_or(REPORT_INTERVAL).max(MIN_LIMIT_INTERVAL));
            if interval.is_some()
                && let Ok(described) = node.call(TIMEOUT, node.state.port.describe(socket)).await
                && described.max_volumes != driver.max_volumes
            {
                Arc::make_mut(driver).max_volumes = described.max_volumes;
                has_changed = true;
            }
        }
        if has_changed {
            self.publish_drivers();
        }
    }

    async fn report(&mut self) {
        let node = &self.node;
        let now = node.core.clock.monotonic();
        let is_due = now.saturating_sub(self.reported_at) >= REPORT_INTERVAL;
        if !node.state.is_outdated.swap(false, Ordering::SeqCst) && !is_due {
            return;
        }
        self.reported_at = now;
        let drivers = self.drivers(None);
        let volumes = report::volumes_in_use(node).await;
        if let Err(error) = volumes.and(report::drivers(node, &drivers).await) {
            tracing::debug!(%error, "failed to report the node's CSI drivers");
            node.state.is_outdated.store(true, Ordering::SeqCst);
        }
    }
}
