//! The keys and certificates in the volumes of a pod.
//!
//! Each preparation of the volumes takes every `podCertificate` source one step further, and never waits for a signer.
//! A pod keeps its certificate until the next one is issued. A request that was denied stays until the cluster deletes
//! it, and then the node asks again.

mod state;

use super::Storage;
use crate::node_agent::core::source_watches::{field_is, selection_of};
use crate::node_agent::core::{Context, Core, DEPENDENCY_RETRY_INTERVAL, EventRecord, RETRY_INTERVAL};
use serde_json::json;
pub(crate) use state::PodCertificates;
use state::{CertificateState, Issued, PrivateKey, Requested, Validity};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, WriteOptions};
use steersman_application::pod::config::{ConfigError, certificate_files};
use steersman_application::pod_certificates::{CertificateError, KeyGenerator};
use steersman_application::service_account::account_of;
use steersman_application::wall_clock::CHECK_INTERVAL;
use steersman_domain::certificates::{
    CLUSTER_SIGNER, CertificateProjection, DEFAULT_EXPIRATION_SECONDS, ISSUED, PodRequest, RequestSpec,
    distinct_certificates,
};
use steersman_domain::dynamic::builtin::POD_CERTIFICATE_REQUEST;
use steersman_domain::{Key, Kind, Pod, Stored, Str, Volume};
use tokio::sync::watch;

/// Time that a signer may take before the pod gets a warning.
const PATIENCE: Duration = Duration::from_secs(10);

/// Files by path, each with its content and mode.
type Files = Vec<(PathBuf, Vec<u8>, u32)>;

/// The reason why a source has no new certificate.
#[derive(Debug, thiserror::Error)]
enum Obstacle {
    #[error("the signer {signer} has not answered the PodCertificateRequest {request} yet")]
    Unanswered { signer: Str, request: Str, is_late: bool },
    #[error("the signer {signer} answered the PodCertificateRequest {request} with {verdict}: {message}")]
    Refused { signer: Str, request: Str, verdict: Str, message: Str },
    #[error("failed to request a certificate: {0}")]
    Api(#[from] ApiError),
    #[error("this node cannot generate keys")]
    NoGenerator,
    #[error(transparent)]
    Key(#[from] CertificateError),
    #[error(transparent)]
    Files(#[from] ConfigError),
}

impl Obstacle {
    /// Returns whether this is the usual wait for a signer, which deserves no warning.
    fn is_usual(&self) -> bool {
        matches!(self, Obstacle::Unanswered { is_late: false, .. })
    }
}

/// The certificates of a pod during one preparation of its volumes.
pub(super) struct Certificates {
    /// The files by volume.
    files: BTreeMap<Str, Files>,
    /// The first source without a certificate: its volume, and the reason.
    missing: Option<(Str, Obstacle)>,
    validities: Vec<Validity>,
    /// The first request that has not been granted.
    awaited: Option<Arc<Stored>>,
    authorities: watch::Receiver<Option<Str>>,
    keys: Option<Arc<dyn KeyGenerator>>,
}

impl Certificates {
    /// Collects the answers of signers, and makes the requests that are due. Returns `None` if the pod has no source.
    pub(super) async fn gather(context: &Context, storage: &Storage, states: &PodCertificates) -> Option<Box<Self>> {
        CertificateProjection::of_pod(&context.pod).next()?;
        let mut certificates = Box::new(Certificates {
            files: BTreeMap::new(),
            missing: None,
            validities: Vec::new(),
            awaited: None,
            authorities: storage.authorities.subscribe(),
            keys: storage.keys.clone(),
        });
        for volume in &context.pod.spec.volumes {
            let sources: Vec<CertificateProjection> = CertificateProjection::of_volume(volume).collect();
            for (at, source) in sources.iter().enumerate() {
                if let Err(obstacle) = Box::pin(certificates.add(context, states, volume, at, source)).await {
                    certificates.missing.get_or_insert((volume.name.clone(), obstacle));
                }
            }
        }
        Some(certificates)
    }

    /// Returns the volume that lacks a certificate, with the reason.
    pub(super) fn missing(&self) -> Option<(&str, String)> {
        self.missing.as_ref().map(|(volume, obstacle)| (volume.as_str(), obstacle.to_string()))
    }

    /// Returns whether the pod lacks a certificate only because the signer has not had its time yet.
    pub(super) fn is_usual_wait(&self) -> bool {
        self.missing.as_ref().is_some_and(|(_, obstacle)| obstacle.is_usual())
    }

    /// Returns the time after which a missing certificate is tried again, unless something changes earlier.
    pub(super) fn retry_interval(&self) -> Duration {
        match &self.missing {
            Some((_, Obstacle::Api(ApiError::Unavailable(_) | ApiError::Late(_) | ApiError::NotFound(_)))) => {
                RETRY_INTERVAL
            }
            _ => DEPENDENCY_RETRY_INTERVAL,
        }
    }

    /// Removes the files of a volume.
    pub(super) fn take_files(&mut self, volume: &str) -> Files {
        self.files.remove(volume).unwrap_or_default()
    }

    async fn add(
        &mut self,
        context: &Context,
        states: &PodCertificates,
        volume: &Volume,
        at: usize,
        source: &CertificateProjection,
    ) -> Result<(), Obstacle> {
        let id = format!("{}/{at}", volume.name);
        let mut state = states.get(&id);
        let outcome = self.advance(context, source, &mut state).await;
        states.set(&id, state.clone());
        let Some(issued) = state.issued else { return outcome };
        if let Err(obstacle) = outcome
            && !obstacle.is_usual()
        {
            let has_expired = context.now() >= issued.validity.until;
            let reason = if has_expired { "CertificateExpired" } else { "CertificateOverdueForRefresh" };
            let message = format!("the certificate in volume \"{}\" was not renewed: {obstacle}", volume.name);
            context.record_event(EventRecord::warning(reason, "", message));
        }
        self.validities.push(issued.validity);
        let files = certificate_files(volume, source, &issued.key.0, &issued.chain)?;
        self.files.entry(volume.name.clone()).or_default().extend(files);
        Ok(())
    }

    /// Takes a source one step further. Without an error, it then has a certificate that is not due.
    async fn advance(
        &mut self,
        context: &Context,
        source: &CertificateProjection,
        state: &mut CertificateState,
    ) -> Result<(), Obstacle> {
        let core = &context.core;
        if let Some(requested) = state.requested.clone() {
            match core.client.get(&requested.request).await {
                Ok(stored) => {
                    state.issued = Some(self.granted(core, requested, stored)?);
                    state.requested = None;
                }
                Err(ApiError::NotFound(_)) => state.requested = None,
                Err(error) => return Err(error.into()),
            }
        }
        // The authority of the cluster's own signer is replaced together with that of the cluster.
        let authorities = if source.signer_name == CLUSTER_SIGNER { self.authorities.borrow().clone() } else { None };
        if let Some(issued) = &state.issued
            && issued.authorities == authorities
            && !issued.validity.is_due(&*core.clock)
        {
            return Ok(());
        }
        let key = self.keys.as_ref().ok_or(Obstacle::NoGenerator)?.generate(&source.key_type)?;
        let stored = create_request(core, &context.pod, source, &key.stub).await?;
        state.requested = Some(Requested { key: PrivateKey(key.private), request: stored.key.clone(), authorities });
        let request = stored.object.meta().name.clone();
        self.awaited.get_or_insert(stored);
        Err(Obstacle::Unanswered { signer: source.signer_name.clone(), request, is_late: false })
    }

    /// Returns the certificate of a request. A request without one is awaited.
    fn granted(&mut self, core: &Core, requested: Requested, stored: Arc<Stored>) -> Result<Issued, Obstacle> {
        let PodRequest { spec, status, .. } = PodRequest::of(&stored.object).unwrap_or_default();
        let signer = spec.signer_name;
        let request = stored.object.meta().name.clone();
        let obstacle = match status.verdict() {
            Some(verdict) if verdict.kind == ISSUED => {
                let validity = Validity {
                    from: status.not_before.unwrap_or_default(),
                    refresh_at: status.begin_refresh_at.unwrap_or_default(),
                    until: status.not_after.unwrap_or_default(),
                    received: core.clock.monotonic(),
                };
                let chain = distinct_certificates([status.certificate_chain.as_str()]);
                return Ok(Issued { key: requested.key, chain, validity, authorities: requested.authorities });
            }
            Some(verdict) => {
                let message = if verdict.message.is_empty() { &verdict.reason } else { &verdict.message };
                Obstacle::Refused { signer, request, verdict: verdict.kind.clone(), message: message.clone() }
            }
            None => {
                let created = stored.object.meta().creation_timestamp.unwrap_or_default();
                Obstacle::Unanswered { signer, request, is_late: core.clock.now() >= created.after(PATIENCE) }
            }
        };
        self.awaited.get_or_insert(stored);
        Err(obstacle)
    }

    /// Waits until another preparation of the volumes may get further.
    pub(super) async fn changed(&mut self, core: &Core) {
        tokio::select! {
            biased;
            _ = self.authorities.changed() => {}
            () = answered(core, self.awaited.as_deref()) => {}
            () = due(core, &self.validities) => {}
        }
    }
}

async fn create_request(
    core: &Core,
    pod: &Pod,
    source: &CertificateProjection,
    stub: &[u8],
) -> Result<Arc<Stored>, ApiError> {
    let account = core.client.get(&account_of(pod)).await?;
    let node = core.client.get(&Key::cluster(Kind::Node, &core.config.node_name)).await?;
    let mut spec = RequestSpec::default();
    spec.signer_name = source.signer_name.clone();
    spec.pod_name = pod.metadata.name.clone();
    spec.pod_uid = pod.metadata.uid.clone();
    spec.service_account_name = account.key.name.clone();
    spec.service_account_uid = account.object.meta().uid.clone();
    spec.node_name = node.key.name.clone();
    spec.node_uid = node.object.meta().uid.clone();
    spec.max_expiration_seconds = source.max_expiration_seconds.unwrap_or(DEFAULT_EXPIRATION_SECONDS);
    spec.unverified_user_annotations = source.user_annotations.clone();
    spec.set_stub(stub);
    let owner = json!({"apiVersion": "v1", "kind": "Pod", "name": pod.metadata.name, "uid": pod.metadata.uid});
    let metadata = json!({"generateName": "req-", "namespace": pod.metadata.namespace, "ownerReferences": [owner]});
    let request = json!({"apiVersion": "certificates.k8s.io/v1", "metadata": metadata, "spec": spec});
    let request = POD_CERTIFICATE_REQUEST.object(request).map_err(|error| ApiError::BadRequest(error.to_string()))?;
    core.client.create(request, &WriteOptions { field_manager: "node-agent".into(), ..WriteOptions::default() }).await
}

/// Waits until a request has changed or is gone. If the watch fails, that is assumed after a pause.
async fn answered(core: &Core, request: Option<&Stored>) {
    let Some(request) = request else { return std::future::pending().await };
    let mut selection = selection_of(&request.key);
    // A node may watch only its own requests.
    selection.fields.0.push(field_is("spec.nodeName", &core.config.node_name));
    if let Ok(mut stream) = core.client.watch(&selection, request.revision).await
        && stream.next().await.is_ok()
    {
        return;
    }
    core.clock.sleep(CHECK_INTERVAL).await;
}

/// Waits until one of the certificates is to be replaced.
async fn due(core: &Core, validities: &[Validity]) {
    loop {
        core.clock.sleep(CHECK_INTERVAL).await;
        if validities.iter().any(|validity| validity.is_due(&*core.clock)) {
            return;
        }
    }
}
