//! The access of a node to the Secrets and tokens that CSI drivers need for its pods.

use crate::server::ApiServer;
use steersman_application::client::{ApiError, Client as _, Selection};
use steersman_domain::csi::{CsiSource, DriverSpec};
use steersman_domain::dynamic::builtin::CSI_DRIVER;
use steersman_domain::ports::Scope;
use steersman_domain::{Key, Kind, PersistentVolume, PersistentVolumeClaim, Pod, Str};

impl ApiServer {
    /// Returns whether a Secret belongs to a persistent volume that a pod on the node uses.
    pub(super) async fn is_secret_of_volume(&self, node: &str, secret: &Key) -> Result<bool, ApiError> {
        if secret.kind != Kind::Secret {
            return Ok(false);
        }
        let selection = Selection { scope: Scope::kind(Kind::PersistentVolume), ..Selection::default() };
        let page = self.api().list(&selection).await?;
        for stored in &page.items {
            let Some(volume) = stored.typed::<PersistentVolume>() else { continue };
            let Some(claim) = &volume.spec.claim_ref else { continue };
            if !CsiSource::of(volume).is_some_and(|source| source.secrets().any(|key| key == *secret)) {
                continue;
            }
            let claim = Key::new(Kind::PersistentVolumeClaim, &claim.namespace, &claim.name);
            if self.references().is_referenced(self.api(), node, &claim).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the audiences of the tokens that the drivers of a pod's volumes ask for.
    pub async fn driver_audiences(&self, pod: &Pod) -> Result<Vec<Str>, ApiError> {
        let mut audiences = Vec::new();
        for volume in &pod.spec.volumes {
            let source = match volume.claim_of(&pod.metadata.name) {
                Some(claim) => self.source_of_claim(&pod.metadata.namespace, &claim).await?,
                None => CsiSource::inline(pod, volume),
            };
            let Some(source) = source else { continue };
            let driver = found(self.api().get(&CSI_DRIVER.key("", &source.driver)).await)?;
            let spec = driver.and_then(|stored| DriverSpec::of(&stored.object)).unwrap_or_default();
            audiences.extend(spec.token_requests.into_iter().map(|request| request.audience));
        }
        Ok(audiences)
    }

    async fn source_of_claim(&self, namespace: &str, name: &str) -> Result<Option<CsiSource>, ApiError> {
        let stored = found(self.api().get(&Key::new(Kind::PersistentVolumeClaim, namespace, name)).await)?;
        let claim = stored.and_then(|stored| stored.typed::<PersistentVolumeClaim>().cloned());
        let Some(claim) = claim.filter(|claim| !claim.spec.volume_name.is_empty()) else { return Ok(None) };
        let stored = found(self.api().get(&Key::cluster(Kind::PersistentVolume, &claim.spec.volume_name)).await)?;
        let volume = stored.and_then(|stored| stored.typed::<PersistentVolume>().cloned());
        Ok(volume.filter(|volume| volume.belongs_to(&claim)).and_then(|volume| CsiSource::of(&volume)))
    }
}

fn found<T>(result: Result<T, ApiError>) -> Result<Option<T>, ApiError> {
    match result {
        Ok(object) => Ok(Some(object)),
        Err(ApiError::NotFound(_)) => Ok(None),
        Err(error) => Err(error),
    }
}
