//! The metric of the standbys of local volumes.

use super::Api;
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_domain::ports::{Family, Meter, Page, Value};
use steersman_domain::volume_copies::Copies;
use steersman_domain::{PersistentVolume, Time};

const AGE: Family<'_> = Family::gauge(
    "steersman_volume_standby_age_seconds",
    "Seconds of writes a claim would lose with its node: the standby's age, or the volume's if it has no standby.",
);

struct StandbyMetrics {
    volumes: Vec<Arc<PersistentVolume>>,
    now: Time,
}

impl Api {
    /// Lists the volumes. The ages of their standbys are computed when the result is read.
    #[doc(hidden)]
    pub async fn standby_metrics(&self) -> Result<Box<dyn Meter>, ApiError> {
        Ok(Box::new(StandbyMetrics { volumes: self.list_cached(None).await?, now: self.now() }))
    }
}

impl Meter for StandbyMetrics {
    fn read(&self, page: &mut dyn Page) {
        page.family(&AGE, &mut |series| {
            for volume in &self.volumes {
                if let Some(copies) = Copies::of(volume).filter(|copies| copies.interval().is_some())
                    && let Some(claim) = &volume.spec.claim_ref
                    && let Some(since) = copies.taken_at().or(volume.metadata.creation_timestamp)
                {
                    let labels = [("namespace", &*claim.namespace), ("persistentvolumeclaim", &*claim.name)];
                    series.put(&labels, Value::Count(self.now.since(since).as_secs()));
                }
            }
        });
    }
}
