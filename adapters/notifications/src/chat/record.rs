//! Keeps the findings that each chat knows in a Secret, so that a restart or a new leader repeats no message.
//!
//! The record only saves messages, so a chat does not wait for a store that fails. A mirror keeps no record, since its
//! objects are those of another cluster.

use crate::server::Server;
use crate::settings::FindingsWebhook;
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use sha2::{Digest as _, Sha256};
use std::sync::Arc;
use std::time::Duration;
use steersman_alerts::chat::Announced;
use steersman_application::client::{ApiError, Client as _, Part, WriteOptions};
use steersman_domain::{Key, Kind, Object, Secret, Str};

const NAMESPACE: &str = "kube-system";
const NAME: &str = "steersman-announced-findings";
/// The wait for the store.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The attempts at a write. The chats of a server write the same Secret, mostly at the same time.
const ATTEMPTS: usize = 8;

/// Returns the key of a chat in the Secret.
fn entry_of(webhook: &FindingsWebhook) -> Str {
    format!("chat-{}", URL_SAFE_NO_PAD.encode(&Sha256::digest(webhook.url.to_string())[..12])).into()
}

pub(super) async fn load(server: &dyn Server, webhook: &FindingsWebhook) -> Option<Announced> {
    if server.is_mirror() {
        return None;
    }
    let key = Key::new(Kind::Secret, NAMESPACE, NAME);
    let stored = tokio::time::timeout(TIMEOUT, server.api().get(&key)).await.ok()?.ok()?;
    let encoded = stored.typed::<Secret>()?.data.get(&entry_of(webhook))?;
    serde_json::from_slice(&STANDARD.decode(encoded.as_str()).ok()?).ok().map(Announced::from_list)
}

pub(super) async fn save(server: &dyn Server, webhook: &FindingsWebhook, announced: &Announced) -> Option<()> {
    if server.is_mirror() {
        return Some(());
    }
    let encoded: Str = STANDARD.encode(serde_json::to_vec(&announced.list()).ok()?).into();
    for _ in 0..ATTEMPTS {
        match tokio::time::timeout(TIMEOUT, write(server, entry_of(webhook), encoded.clone())).await.ok()? {
            Ok(()) => return Some(()),
            Err(ApiError::Conflict { .. } | ApiError::AlreadyExists(_)) => {}
            Err(error) => {
                tracing::warn!(%error, "failed to record which findings were sent to a chat; they will be sent again \
                    after a restart");
                return None;
            }
        }
    }
    None
}

/// Sets one entry, and removes those of former webhooks.
async fn write(server: &dyn Server, entry: Str, value: Str) -> Result<(), ApiError> {
    let api = server.api();
    let existing = match api.get(&Key::new(Kind::Secret, NAMESPACE, NAME)).await {
        Ok(stored) => stored.typed::<Secret>().cloned().map(Arc::unwrap_or_clone),
        Err(ApiError::NotFound(_)) => None,
        Err(error) => return Err(error),
    };
    let exists = existing.is_some();
    let mut secret = existing.unwrap_or_default();
    secret.metadata.namespace = NAMESPACE.into();
    secret.metadata.name = NAME.into();
    let current: Vec<Str> = server.monitor().settings().webhooks.iter().map(entry_of).collect();
    let kept = secret.data.iter().filter(|(key, _)| current.contains(key));
    secret.data = kept.map(|(key, value)| (key.clone(), value.clone())).collect();
    secret.data.insert(entry, value);
    let object = Object::Secret(Arc::new(secret));
    let options = WriteOptions { field_manager: "findings".into(), ..WriteOptions::default() };
    if exists {
        api.update(object, Part::Main, &options).await?;
    } else {
        api.create(object, &options).await?;
    }
    Ok(())
}
