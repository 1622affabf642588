//! Stages and publishes a volume. Each call is recorded before it is made, so that any later agent can undo it.

use super::error::MountError;
use super::state::Mount;
use super::{CALL_TIMEOUT, CsiNode, report};
use serde_json::json;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_application::csi::{CsiVolume, driver_secrets, names};
use steersman_application::service_account::{DEFAULT_LIFETIME, TokenRequest};
use steersman_domain::csi::{Attachment, Driver, DriverError, DriverSpec, MountRequest, Publication, SecretReference};
use steersman_domain::dynamic::builtin::VOLUME_ATTACHMENT;
use steersman_domain::ports::VolumeContent;
use steersman_domain::{Map, Pod, Secret, Str};

/// The attribute or secret with the tokens of a pod, as a JSON object by audience.
const TOKENS: &str = "csi.storage.k8s.io/serviceAccount.tokens";

/// A volume that a pod can use.
pub(super) struct Published {
    pub(super) content: VolumeContent,
    /// True if the driver asks to be called again and again, for example to renew secrets.
    pub(super) must_be_repeated: bool,
}

/// Makes a volume usable for its pod.
pub(super) async fn run(node: &CsiNode, mount: &Mount, pod: &Pod, volume: &CsiVolume) -> Result<Published, MountError> {
    let driver = node.driver(&volume.source.driver)?;
    let spec = node.spec_of(&driver).await?;
    if !volume.is_allowed_by(&spec) {
        return Err(MountError::Lifecycle { driver: driver.name.clone(), mode: volume.lifecycle_mode() });
    }
    // The paths and the duties of an earlier attempt stay, even if the driver has changed since.
    let mut record = volume.publication(pod, &driver, &spec);
    if let Some(earlier) = mount.record().filter(|earlier| earlier.may_be_staged || earlier.may_be_published) {
        record = Publication { needs_attachment: record.needs_attachment, ..earlier };
    }
    save(node, mount, &record).await?;
    let mut request = volume.request(pod, &driver);
    if record.needs_attachment {
        // The volume is reported first, so that it is not detached after the following check.
        report::volumes_in_use(node).await?;
        request.publish_context = attachment(node, &record).await?;
    }

    let mut is_staged = mount.volume.is_staged.lock().await;
    if record.staging.is_some() {
        if !*is_staged {
            let secrets = secrets(node, volume.source.stage_secret.as_ref()).await?;
            stage(node, mount, &driver, &record, &MountRequest { secrets, ..request.clone() }).await?;
            *is_staged = true;
        }
        record.may_be_staged = true;
    }
    request.secrets = secrets(node, volume.source.publish_secret.as_ref()).await?;
    if spec.pod_info_on_mount {
        volume.add_pod_information(pod, &mut request.volume_context);
    }
    if !spec.token_requests.is_empty() {
        let tokens = tokens(node, pod, &spec).await?;
        let place = if spec.tokens_in_secrets { &mut request.secrets } else { &mut request.volume_context };
        place.insert(TOKENS, tokens);
    }
    publish(node, mount, &driver, &record, &request).await?;
    let content = volume.content(&driver, &spec, node.state.port.on_host(&record.target));
    Ok(Published { content, must_be_repeated: spec.requires_republish })
}

async fn stage(
    node: &CsiNode,
    mount: &Mount,
    driver: &Driver,
    before: &Publication,
    request: &MountRequest,
) -> Result<(), MountError> {
    let during = Publication { may_be_staged: true, ..before.clone() };
    save(node, mount, &during).await?;
    let result = node.call(CALL_TIMEOUT, node.state.port.stage(driver, &during, request)).await;
    settle(node, mount, before, "NodeStageVolume", result).await
}

async fn publish(
    node: &CsiNode,
    mount: &Mount,
    driver: &Driver,
    before: &Publication,
    request: &MountRequest,
) -> Result<(), MountError> {
    let during = Publication { may_be_published: true, ..before.clone() };
    save(node, mount, &during).await?;
    let result = node.call(CALL_TIMEOUT, node.state.port.publish(driver, &during, request)).await;
    settle(node, mount, before, "NodePublishVolume", result).await
}

/// Returns to the record from before a call that has had no effect.
async fn settle(
    node: &CsiNode,
    mount: &Mount,
    before: &Publication,
    call: &'static str,
    result: Result<(), DriverError>,
) -> Result<(), MountError> {
    let Err(error) = result else { return Ok(()) };
    if error.is_final() {
        // The record that stays after a failure only causes a needless call.
        let _stays = save(node, mount, before).await;
    }
    Err(MountError::Call { call, error })
}

async fn save(node: &CsiNode, mount: &Mount, record: &Publication) -> Result<(), MountError> {
    if mount.record().as_ref() != Some(record) {
        node.call(CALL_TIMEOUT, node.state.port.save(record)).await.map_err(MountError::Record)?;
        mount.set_record(Some(record.clone()));
    }
    Ok(())
}

/// Returns the answer of the attacher, once the volume is attached to this node.
async fn attachment(node: &CsiNode, record: &Publication) -> Result<Map<Str>, MountError> {
    let node_name = &node.core.config.node_name;
    let attachment = names::attachment(&record.driver, &record.handle, node_name);
    let stored = match node.core.client.get(&VOLUME_ATTACHMENT.key("", &attachment)).await {
        Ok(stored) if !stored.object.meta().is_deleting() => stored,
        Ok(_) | Err(ApiError::NotFound(_)) => return Err(MountError::NoAttachment(node_name.clone())),
        Err(error) => return Err(error.into()),
    };
    let status = Attachment::of(&stored.object).unwrap_or_default().status;
    if status.attached {
        return Ok(status.metadata);
    }
    Err(match status.attach_error {
        Some(error) => MountError::AttachFailed { attachment, message: error.message },
        None => MountError::NotAttached { attachment, driver: record.driver.clone() },
    })
}

/// Reads the Secret for a call, if the volume names one.
pub(super) async fn secrets(node: &CsiNode, secret: Option<&SecretReference>) -> Result<Map<Str>, MountError> {
    let Some(secret) = secret else { return Ok(Map::new()) };
    let stored = node.core.client.get(&secret.key()).await?;
    Ok(stored.typed::<Secret>().map(driver_secrets).transpose()?.unwrap_or_default())
}

async fn tokens(node: &CsiNode, pod: &Pod, spec: &DriverSpec) -> Result<Str, MountError> {
    let mut tokens = Map::new();
    for wanted in &spec.token_requests {
        let lifetime = wanted.expiration_seconds.map_or(DEFAULT_LIFETIME, Duration::from_secs);
        let mut request = TokenRequest::for_pod(pod, lifetime);
        if !wanted.audience.is_empty() {
            request.audiences = vec![wanted.audience.clone()];
        }
        let token = node.core.client.request_token(&request).await?;
        tokens.insert(wanted.audience.clone(), json!({"token": token.text, "expirationTimestamp": token.expires}));
    }
    Ok(json!(tokens).to_string().into())
}
