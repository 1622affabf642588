//! The BuildKit pods that build images for users who have no builder of their own (ADR 0077).
//!
//! Each namespace gets its own pod and cache. The pod is privileged, so it lives in a namespace that tenants cannot
//! access, and they only ever get a connection to BuildKit's API. `manifests` describes the objects, `steps` decides what
//! to do about their state, and `supervisor.sh` stops an idle BuildKit from inside its pod.

mod manifests;
mod settings;
mod steps;

use crate::ApiServer;
pub use settings::BuilderSettings;
use std::sync::Arc;
use steersman_application::builders::{ALLOW_BUILDS, BuilderStatus, NAMESPACE};
use steersman_application::client::{ApiError, Client as _, DeleteOptions, Part, Selection, WriteOptions};
use steersman_application::releases::PREVIEW_OF;
use steersman_domain::container_network::ClusterCidr;
use steersman_domain::ports::{PodStream, Scope, StdioOptions, StreamOutput, StreamRequest, StreamTarget};
use steersman_domain::{Key, Kind, Node, ObjectMeta, Pod, Stored, Str};
use steersman_driver::api::Api;
use steersman_driver::api::node_request::NodeRequest;
use steersman_driver::api::streams::node_of;
use steps::{CacheStep, PodStep};

/// Resets the idle timer, and waits for the socket. It fails once the supervisor has decided to stop.
const KEEP_ALIVE: &str = "cd /run/buildkit && touch open/used || exit 1
for attempt in $(seq 200); do [ -S buildkitd.sock ] && exit 0; sleep 0.05; done
exit 1";

/// One namespace's builder. The caller has checked the user's permissions.
#[derive(Debug)]
pub struct Builder {
    api: Arc<Api>,
    name: String,
}

/// Treats the outcome of a race with another request as success, because the next poll sees the winner's result.
fn ignore_race<T>(result: Result<T, ApiError>) -> Result<(), ApiError> {
    match result {
        Ok(_) | Err(ApiError::AlreadyExists(_) | ApiError::NotFound(_) | ApiError::Conflict { .. }) => Ok(()),
        Err(error) => Err(error),
    }
}

fn write_options() -> WriteOptions {
    WriteOptions { field_manager: "builder".into(), ..WriteOptions::default() }
}

impl Builder {
    /// Selects the builder for a namespace, which need not exist yet.
    pub fn new(server: &ApiServer, namespace: &str) -> Self {
        Builder { api: server.api().clone(), name: namespace.to_owned() }
    }

    /// Returns whether an administrator has opened the builder to the namespace's users.
    ///
    /// # Errors
    /// When the store is unavailable.
    pub async fn is_open_to_tenants(&self) -> Result<bool, ApiError> {
        let own = self.namespace(&self.name).await?;
        let parent = match own.as_ref().and_then(|own| own.labels.get(PREVIEW_OF)) {
            Some(parent) => self.namespace(parent).await?,
            None => None,
        };
        Ok(own.iter().chain(&parent).any(|it| it.annotations.get(ALLOW_BUILDS).is_some_and(|value| value == "true")))
    }

    /// Takes the next step towards a running builder.
    ///
    /// # Errors
    /// When the API rejects one of the builder's objects.
    pub async fn start(&self, settings: &BuilderSettings) -> Result<BuilderStatus, ApiError> {
        let namespace = self.namespace(&self.name).await?;
        let pod = self.pod().await?;
        let Some(claim) = self.find(&Key::new(Kind::PersistentVolumeClaim, NAMESPACE, &self.name)).await? else {
            ignore_race(self.api.create(manifests::namespace(), &write_options()).await)?;
            self.remove_abandoned_caches().await?;
            let claim = manifests::claim(&self.name, namespace.as_ref(), settings);
            ignore_race(self.api.create(claim, &write_options()).await)?;
            return Ok(BuilderStatus::Starting("creating its cache".into()));
        };
        match steps::for_cache(claim.object.meta(), namespace.as_ref(), self.api.now()) {
            CacheStep::Use => {}
            CacheStep::Adopt => {
                let mut adopted = claim.object.clone();
                adopted.meta_mut().owner_references = namespace.iter().map(manifests::owner).collect();
                ignore_race(self.api.update(adopted, Part::Main, &write_options()).await)?;
            }
            CacheStep::Remove => {
                self.remove_cache(&claim).await?;
                return Ok(BuilderStatus::Starting("removing an old cache".into()));
            }
        }
        let Some(pod) = pod else {
            self.create_pod(namespace, settings).await?;
            return Ok(BuilderStatus::Starting("creating its pod".into()));
        };
        if self.should_leave_node(&pod).await? {
            self.remove_cache(&claim).await?;
            return Ok(BuilderStatus::Starting(format!("moving off node {}, which is not ready", pod.spec.node_name)));
        }
        Ok(match steps::for_pod(&pod, self.api.now()) {
            PodStep::Connect if self.keep_alive().await => BuilderStatus::Ready,
            PodStep::Connect => BuilderStatus::Starting("starting BuildKit".into()),
            PodStep::Wait(reason) => BuilderStatus::Starting(reason),
            PodStep::Replace => {
                self.delete(Kind::Pod, &pod.metadata).await?;
                BuilderStatus::Starting("creating its pod".into())
            }
            PodStep::RemoveCache => {
                self.remove_cache(&claim).await?;
                BuilderStatus::Starting("replacing its lost cache".into())
            }
            PodStep::Fail(reason) => {
                self.delete(Kind::Pod, &pod.metadata).await?;
                BuilderStatus::Failed(reason)
            }
        })
    }

    /// Returns the node and the request that connect standard input and output to BuildKit's API.
    ///
    /// # Errors
    /// When the builder has not been started.
    pub async fn connection(&self) -> Result<(Str, NodeRequest), ApiError> {
        self.command(&["buildctl", "dial-stdio"], true).await
    }

    /// Opens a layer or an image configuration in the builder's cache.
    ///
    /// # Errors
    /// When the digest is malformed, or the builder is not running.
    pub async fn read_blob(&self, digest: &str) -> Result<PodStream, ApiError> {
        if !steersman_domain::is_digest(digest) {
            return Err(ApiError::BadRequest(format!("{digest:?} is not a digest")));
        }
        let (node, request) = self.command(&["buildctl", "debug", "get", digest], false).await?;
        self.api.dial(&node, &request).await
    }

    async fn command(&self, words: &[&str], stdin: bool) -> Result<(Str, NodeRequest), ApiError> {
        let key = Key::new(Kind::Pod, NAMESPACE, &self.name);
        let pod = self.pod().await?.ok_or_else(|| ApiError::NotFound(key.clone()))?;
        let target = StreamTarget::Exec {
            container: manifests::CONTAINER.into(),
            command: words.iter().map(ToString::to_string).collect(),
            stdio: StdioOptions { stdin, stdout: true, stderr: true, terminal: None },
        };
        let stream = StreamRequest { pod: pod.metadata.uid.clone(), target };
        Ok((node_of(&pod)?.clone(), NodeRequest::Pod { key, stream }))
    }

    async fn should_leave_node(&self, pod: &Pod) -> Result<bool, ApiError> {
        let listed = self.list(Scope::kind(Kind::Node)).await?;
        let nodes: Vec<&Node> = listed.iter().filter_map(|stored| stored.typed::<Node>()).map(|node| &**node).collect();
        Ok(steps::should_leave_node(pod, &nodes))
    }

    async fn keep_alive(&self) -> bool {
        let Ok((node, request)) = self.command(&["sh", "-c", KEEP_ALIVE], false).await else { return false };
        let Ok(mut stream) = self.api.dial(&node, &request).await else { return false };
        loop {
            match stream.output.next().await {
                Ok(StreamOutput::End(code)) => return code == 0,
                Ok(StreamOutput::Data(_) | StreamOutput::Stderr(_)) => {}
                Err(_) => return false,
            }
        }
    }

    async fn create_pod(&self, namespace: Option<ObjectMeta>, settings: &BuilderSettings) -> Result<(), ApiError> {
        let listed = self.list(Scope::kind(Kind::Node)).await?;
        let nodes: Vec<&Node> = listed.iter().filter_map(|stored| stored.typed::<Node>()).map(|node| &**node).collect();
        let pod_range = ClusterCidr::recorded_in(self.api.get(&ClusterCidr::key()).await?.object.meta());
        let policy = manifests::network_policy(pod_range, &nodes);
        match self.api.create(policy.clone(), &write_options()).await {
            // Nodes may have joined since the last build.
            Err(ApiError::AlreadyExists(_)) => ignore_race(self.api.update(policy, Part::Main, &write_options()).await),
            created => created.map(drop),
        }?;
        // With an owner, `kubectl drain` evicts the pod without asking for `--force`.
        let owner = if namespace.is_some() { namespace } else { self.namespace(NAMESPACE).await? };
        let pod = manifests::pod(&self.name, owner.as_ref(), settings, &nodes);
        ignore_race(self.api.create(pod, &write_options()).await)
    }

    /// Removes the caches of namespaces that were built for, but never created.
    async fn remove_abandoned_caches(&self) -> Result<(), ApiError> {
        for claim in self.list(Scope::namespaced(Kind::PersistentVolumeClaim, NAMESPACE)).await? {
            let metadata = claim.object.meta();
            let namespace = self.namespace(&metadata.name).await?;
            if steps::for_cache(metadata, namespace.as_ref(), self.api.now()) == CacheStep::Remove {
                self.remove_cache(&claim).await?;
            }
        }
        Ok(())
    }

    async fn remove_cache(&self, claim: &Stored) -> Result<(), ApiError> {
        let claim = claim.object.meta();
        if let Some(pod) = self.find(&Key::new(Kind::Pod, NAMESPACE, &claim.name)).await? {
            // Its node may never confirm that it has stopped. The next pod gets another volume, so both can run.
            let uid = Some(pod.object.meta().uid.clone());
            let options = DeleteOptions { uid, grace_period_seconds: Some(0), ..DeleteOptions::default() };
            ignore_race(self.api.delete(&Key::new(Kind::Pod, NAMESPACE, &claim.name), &options).await)?;
        }
        self.delete(Kind::PersistentVolumeClaim, claim).await
    }

    async fn delete(&self, kind: Kind, object: &ObjectMeta) -> Result<(), ApiError> {
        let options = DeleteOptions { uid: Some(object.uid.clone()), ..DeleteOptions::default() };
        ignore_race(self.api.delete(&Key::new(kind, NAMESPACE, &object.name), &options).await)
    }

    async fn pod(&self) -> Result<Option<Arc<Pod>>, ApiError> {
        let stored = self.find(&Key::new(Kind::Pod, NAMESPACE, &self.name)).await?;
        Ok(stored.and_then(|stored| stored.typed::<Pod>().cloned()))
    }

    async fn namespace(&self, name: &str) -> Result<Option<ObjectMeta>, ApiError> {
        let stored = self.find(&Key::cluster(Kind::Namespace, name)).await?;
        Ok(stored.as_ref().map(|stored| stored.object.meta().clone()))
    }

    async fn find(&self, key: &Key) -> Result<Option<Arc<Stored>>, ApiError> {
        match self.api.get(key).await {
            Err(ApiError::NotFound(_)) => Ok(None),
            found => found.map(Some),
        }
    }

    async fn list(&self, scope: Scope) -> Result<Vec<Arc<Stored>>, ApiError> {
        Ok(self.api.list(&Selection { scope, ..Selection::default() }).await?.items)
    }
}
