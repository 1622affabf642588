//! The volume with the credentials for the API, as Kubernetes' ServiceAccount admission adds it to the
//! spec of a pod. Processes and functions get it only in test clusters.

use crate::api::write::batch::WriteBatch;
use serde_json::json;
use std::sync::{Arc, LazyLock};
use steersman_application::client::ApiError;
use steersman_application::pod::config::{CREDENTIALS_PATH, TOKEN_VOLUME, account_automounts, pod_automounts};
use steersman_domain::{Container, Key, Kind, Pod, PodSpec, ServiceAccount, Shared, Volume, VolumeMount};

impl WriteBatch<'_> {
    /// Mounts the volume in all containers that have nothing else at its path, unless the pod or its
    /// service account opts out.
    pub(crate) async fn add_token_volume(&mut self, pod: &mut Arc<Pod>) -> Result<(), ApiError> {
        if !self.api.adds_token_volume(pod) {
            return Ok(());
        }
        let key = Key::new(Kind::ServiceAccount, &pod.metadata.namespace, &pod.spec.service_account_name);
        let account = self.get_cached(&key).await?;
        let account = account.as_ref().and_then(|stored| stored.typed::<ServiceAccount>());
        if !pod_automounts(pod).unwrap_or_else(|| account.is_none_or(|account| account_automounts(account))) {
            return Ok(());
        }
        mount_token_volume(&mut Arc::make_mut(pod).spec);
        Ok(())
    }
}

/// Adds the volume and its mounts where they are missing.
pub(crate) fn mount_token_volume(spec: &mut PodSpec) {
    static SHARED: LazyLock<Option<Shared<Volume>>> = LazyLock::new(|| volume().map(Into::into));
    let mut is_mounted = false;
    for container in spec.init_containers.iter_mut().chain(&mut spec.containers) {
        is_mounted |= mount(container);
    }
    if is_mounted && spec.volumes.iter().all(|volume| volume.name != TOKEN_VOLUME) {
        spec.volumes.extend(SHARED.clone());
    }
}

/// Adds the mount to a container, and returns whether its path was free.
fn mount(container: &mut Shared<Container>) -> bool {
    let is_free = container.volume_mounts.iter().all(|mount| mount.mount_path != CREDENTIALS_PATH);
    if is_free {
        let name = TOKEN_VOLUME.into();
        let mount_path = CREDENTIALS_PATH.into();
        let mut changed = Container::clone(container);
        changed.volume_mounts.push(VolumeMount { name, mount_path, read_only: true, ..VolumeMount::default() });
        *container = changed.into();
    }
    is_free
}

fn volume() -> Option<Volume> {
    let namespace = json!({"path": "namespace", "fieldRef": {"apiVersion": "v1", "fieldPath": "metadata.namespace"}});
    let volume = json!({"name": TOKEN_VOLUME, "projected": {"defaultMode": 0o644, "sources": [
        {"serviceAccountToken": {"expirationSeconds": 3607, "path": "token"}},
        {"configMap": {"name": "kube-root-ca.crt", "items": [{"key": "ca.crt", "path": "ca.crt"}]}},
        {"downwardAPI": {"items": [namespace]}}]}});
    steersman_domain::object::from_value(&volume).ok()
}
