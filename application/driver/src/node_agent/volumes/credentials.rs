//! The credentials with which the programs in a pod reach the API. A pod whose token is refused
//! starts without one, for example if its service account is missing.

use super::Storage;
use super::token_renewal::TokenRenewal;
use crate::node_agent::core::{
    Context, Core, DEPENDENCY_RETRY_INTERVAL, EventRecord, REJECTED_RETRY_INTERVAL, RETRY_INTERVAL, guarded,
};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::ApiError;
use steersman_application::pod::config::{account_automounts, credential_files, host_seen_from, pod_automounts};
use steersman_application::service_account::{POD_LIFETIME, Token, TokenRequest, account_of};
use steersman_domain::ports::{CREDENTIALS_VOLUME, Runtime};
use steersman_domain::{Backoff, Pod, ServiceAccount};
use tokio::sync::watch;

/// Wait for a service account that is created at about the same time as its pod, such as `default`
/// in a new namespace: two seconds in all.
const ACCOUNT_POLL_INTERVAL: Duration = Duration::from_millis(50);
const RETRY: Backoff = Backoff::new(DEPENDENCY_RETRY_INTERVAL, REJECTED_RETRY_INTERVAL);
const MAX_ACCOUNT_POLLS: u32 = 40;

/// True once the volume of the credentials exists. Closed without that, the pod gets none.
pub(crate) type CredentialsReady = watch::Receiver<bool>;

/// Returns whether the agent's own files take the place of a pod's token volume.
pub(crate) fn provides_credentials(core: &Core, pod: &Pod, runtime: &dyn Runtime) -> bool {
    core.config.api_server.is_some() && pod_automounts(pod) != Some(false) && runtime.accepts_credentials()
}

/// Writes the credentials of a pod, and renews them until the task is dropped.
pub(crate) async fn keep_credentials(
    context: Context,
    storage: Arc<Storage>,
    runtime: Arc<dyn Runtime>,
    ready: watch::Sender<bool>,
) {
    let core = &context.core;
    let pod = &context.pod;
    let Some((host, port)) = &core.config.api_server else { return };
    let host = &host_seen_from(pod, runtime.images().is_some(), host);
    let mut polls = 0..MAX_ACCOUNT_POLLS;
    let mut retry_interval = RETRY.first;
    loop {
        let is_written = *ready.borrow();
        let authorities = storage.authorities.subscribe();
        let token = match request(&context, is_written).await {
            Ok(None) => return,
            Ok(token) => token,
            Err(ApiError::Unavailable(_) | ApiError::Late(_) | ApiError::TooManyRequests { .. }) => {
                core.clock.sleep(RETRY_INTERVAL).await;
                continue;
            }
            Err(ApiError::NotFound(_)) if !is_written && polls.next().is_some() => {
                core.clock.sleep(ACCOUNT_POLL_INTERVAL).await;
                continue;
            }
            Err(error) if !is_written => {
                let message = format!("the pod starts without a service account token: {error}");
                context.record_event(EventRecord::warning("FailedToken", "", message));
                None
            }
            Err(_) => None,
        };
        let mut renewal = token.as_ref().map(|token| TokenRenewal::of(token, POD_LIFETIME, context.now()));
        // A refusal keeps the last token, which may still be valid.
        if token.is_some() || !is_written {
            let files = credential_files(pod, token.as_ref(), host, *port);
            match guarded(runtime.prepare_volume(&pod.metadata.uid, CREDENTIALS_VOLUME, &files)).await {
                Ok(()) => ready.send_modify(|ready| *ready = true),
                Err(error) => {
                    let message = format!("failed to write the service account token: {error}");
                    context.record_event(EventRecord::warning("FailedToken", "", message));
                    if !is_written {
                        return;
                    }
                    renewal = None;
                }
            }
        }
        match renewal {
            Some(renewal) => {
                retry_interval = RETRY.first;
                renewal.due(core, authorities).await;
            }
            None => {
                core.clock.sleep(retry_interval).await;
                retry_interval = RETRY.after(retry_interval);
            }
        }
    }
}

/// Requests a token. Returns `None` if the pod's service account does not want one mounted.
async fn request(context: &Context, is_mounted: bool) -> Result<Option<Token>, ApiError> {
    let client = &context.core.client;
    let pod = &context.pod;
    if !is_mounted && pod_automounts(pod).is_none() {
        let account = client.get(&account_of(pod)).await?;
        if account.typed::<ServiceAccount>().is_some_and(|account| !account_automounts(account)) {
            return Ok(None);
        }
    }
    client.request_token(&TokenRequest::for_pod(pod, POD_LIFETIME)).await.map(Some)
}
