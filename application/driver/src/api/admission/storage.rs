//! Admission of volumes and claims: protection finalizers, the default storage class, and volume
//! expansion.

use crate::api::write::batch::WriteBatch;
use crate::api::write::keys::key_of;
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_domain::ports::{ListQuery, Scope};
use steersman_domain::{
    CLAIM_PROTECTION, Key, Kind, Object, ObjectMeta, PersistentVolumeClaim, StorageClass, Str, VOLUME_PROTECTION,
    default_class,
};

/// The annotation by which older charts name the class of a claim.
const BETA_CLASS: &str = "volume.beta.kubernetes.io/storage-class";

fn add_finalizer(meta: &mut ObjectMeta, finalizer: &str) {
    if !meta.has_finalizer(finalizer) {
        meta.finalizers.push(finalizer.into());
    }
}

fn default_if_empty(field: &mut Str, default: &'static str) {
    if field.is_empty() {
        *field = Str::new_static(default);
    }
}

impl WriteBatch<'_> {
    /// Sets the defaults of a new volume or claim.
    pub(crate) async fn admit_storage(&mut self, object: &mut Object) -> Result<(), ApiError> {
        match object {
            Object::PersistentVolume(volume) => {
                let volume = Arc::make_mut(volume);
                add_finalizer(&mut volume.metadata, VOLUME_PROTECTION);
                default_if_empty(&mut volume.spec.reclaim_policy, "Retain");
                default_if_empty(&mut volume.spec.volume_mode, "Filesystem");
                volume.status.phase = "Pending".into();
            }
            Object::PersistentVolumeClaim(claim) => {
                let claim = Arc::make_mut(claim);
                add_finalizer(&mut claim.metadata, CLAIM_PROTECTION);
                default_if_empty(&mut claim.spec.volume_mode, "Filesystem");
                claim.status.phase = "Pending".into();
                if claim.spec.storage_class_name.is_none() {
                    claim.spec.storage_class_name = match self.annotated_class(claim).await? {
                        Some(class) => Some(class),
                        None => self.default_class().await?,
                    };
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns the class in the annotation of a claim, if it exists. Earlier releases gave every such claim the default
    /// class, so one with an unknown class must not begin to wait.
    async fn annotated_class(&mut self, claim: &PersistentVolumeClaim) -> Result<Option<Str>, ApiError> {
        let Some(name) = claim.metadata.annotations.get(BETA_CLASS) else { return Ok(None) };
        let class = self.get_cached(&Key::cluster(Kind::StorageClass, name)).await?;
        Ok(class.map(|_| name.clone()))
    }

    async fn default_class(&mut self) -> Result<Option<Str>, ApiError> {
        if let Some(cached) = &self.default_storage_class {
            return Ok(cached.clone());
        }
        let query = ListQuery { scope: Scope::kind(Kind::StorageClass), ..ListQuery::default() };
        let page = self.api.store.list(query).await?;
        let found = default_class(page.items.iter().filter_map(|stored| stored.typed::<StorageClass>()));
        let found = found.map(|class| class.metadata.name.clone());
        self.default_storage_class = Some(found.clone());
        Ok(found)
    }

    /// Allows a larger request only if the storage class permits expansion.
    pub(crate) async fn admit_expansion(
        &mut self,
        new: &PersistentVolumeClaim,
        old: &PersistentVolumeClaim,
    ) -> Result<(), ApiError> {
        if new.size() <= old.size() {
            return Ok(());
        }
        let class = self.get_cached(&Key::cluster(Kind::StorageClass, new.class())).await?;
        let class = class.as_ref().and_then(|stored| stored.typed::<StorageClass>());
        if class.is_some_and(|class| class.allow_volume_expansion == Some(true)) {
            return Ok(());
        }
        let message = "only dynamically provisioned pvc can be resized and the storageclass that provisions the pvc must \
                       support resize: allowVolumeExpansion: true in the class";
        Err(ApiError::Forbidden {
            key: key_of(&Object::PersistentVolumeClaim(Arc::new(new.clone()))),
            message: message.into(),
        })
    }
}
