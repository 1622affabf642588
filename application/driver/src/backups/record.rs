//! Writes the record of `steersman_application::backups::health`.

use super::server::{Server, change, options};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::backups::health::{self, Health, KEPT_ASIDE, ServerTrouble};
use steersman_application::client::{ApiError, Client as _, Part};
use steersman_domain::{ConfigMap, Object, ObjectReference};

/// Interval between the looks at what a restore has kept aside, for as long as anything is left.
const ASIDE_INTERVAL: Duration = Duration::from_secs(30);
/// The validity of the record about it, which is renewed when half of that has passed.
const ASIDE_VALIDITY: Duration = Duration::from_secs(2 * 3600);

impl Server {
    /// Returns the record, which is empty in a cluster that has none.
    pub(super) async fn health(&self) -> Result<Health, ApiError> {
        Ok(self.find::<ConfigMap>(&health::key()).await?.map(|map| Health::of(&map)).unwrap_or_default())
    }

    /// Changes the record. A cluster without anything to record gets no ConfigMap. A failure is only logged, since it
    /// must not keep a backup from being written.
    pub(super) async fn record(&self, edit: &(dyn Fn(&mut Health) + Sync)) {
        let edit_object = |object: &mut Object| {
            if let Object::ConfigMap(map) = object {
                Health::edit(Arc::make_mut(map), edit);
            }
        };
        let write = async {
            let options = options("backup");
            while !change(&*self.api, &health::key(), Part::Main, &options, &edit_object).await? {
                let mut map = ConfigMap::default();
                Health::edit(&mut map, edit);
                if map.data.is_empty() {
                    break;
                }
                match self.api.create(Object::ConfigMap(Arc::new(map)), &options).await {
                    Err(ApiError::AlreadyExists(_)) => {}
                    created => return created.map(drop),
                }
            }
            Ok(())
        };
        if let Err(error) = write.await {
            tracing::warn!(%error, "failed to record the backup status for `steer why`");
        }
    }

    /// Sets or ends the trouble of this server that has a reason.
    pub(super) async fn record_trouble(&self, reason: &str, trouble: Option<ServerTrouble>) {
        let now = self.clock.now();
        self.record(&|health| health.set_trouble(&self.name, reason, trouble.clone(), now)).await;
    }

    /// Logs a failure, and records it as an Event of the record.
    pub(super) async fn alarm(&self, reason: &'static str, message: &str) {
        tracing::error!(target: "steersman::backups", "{message}");
        let key = health::key();
        let about = ObjectReference {
            kind: "ConfigMap".into(),
            namespace: key.namespace,
            name: key.name,
            ..Default::default()
        };
        self.event(about, "Warning", reason, message).await;
    }
}

/// Keeps a finding open for as long as `find` returns the places of states that a restore has replaced. Only the restore
/// of a stopped server adds one, so this ends when none is left.
pub async fn report_kept_aside<F: Future<Output = Vec<String>>>(server: Server, find: impl Fn() -> F) {
    let mut recorded: Option<ServerTrouble> = None;
    loop {
        let places = find().await;
        if places.is_empty() {
            return server.record_trouble(KEPT_ASIDE, None).await;
        }
        let now = server.clock.now();
        let places = health::first_of(places).join(", ");
        let message = format!("server {} keeps a pre-restore copy of the objects in {places}", server.name);
        if recorded.as_ref().is_none_or(|it| it.message != message || it.until < now.after(ASIDE_VALIDITY / 2)) {
            recorded = Some(ServerTrouble { reason: KEPT_ASIDE.into(), message, until: now.after(ASIDE_VALIDITY) });
            server.record_trouble(KEPT_ASIDE, recorded.clone()).await;
        }
        server.clock.sleep(ASIDE_INTERVAL).await;
    }
}
