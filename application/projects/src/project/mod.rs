//! A Compose project in a cluster, as `steer compose`, `apply` and `delete` read and control it.
//!
//! A [`Project`] reads the workloads and pods as `services`. `stage` says how far each has come, `control` stops and
//! starts containers, `waiting` follows a start to its end, and `ports` reads the reports on published ports.
//! `published` fails a command whose ports are not served, and `schedules` suspends and runs a service's CronJobs.
//! `containers` and `volumes` find the objects of all projects by their Docker names.

pub(crate) mod admission;
pub mod containers;
pub mod control;
pub mod created;
mod migrations;
mod node_stops;
mod one_off;
pub mod ports;
pub(crate) mod published;
pub mod schedules;
pub mod services;
pub mod volumes;
pub mod waiting;

use crate::api::{ApiClient, ApiRequest, path_of};
use crate::errors::{Error, Result, WithContext as _};
use crate::host::Host;
use futures_util::future::{BoxFuture, join};
use serde::de::DeserializeOwned;
use services::{Service, Workloads};
use std::sync::Arc;
use std::time::Duration;
pub use steersman_application::rollout::stage;
use steersman_compose::{PROJECT_LABEL, project_label};
use steersman_domain::{Kind, Pod, Resource};
use tokio::sync::Notify;

/// The pause after a change, in which the changes that it causes arrive too.
const SETTLE_TIME: Duration = Duration::from_millis(10);
/// The pause before a watch that has ended is opened again.
const WATCH_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The place of a project in a cluster.
#[derive(Clone)]
pub struct Project {
    pub api: ApiClient,
    pub name: String,
    pub namespace: String,
}

/// Returns the objects of a kind that a label selector matches.
pub async fn list<T: Resource + DeserializeOwned>(
    api: &ApiClient,
    namespace: Option<&str>,
    selector: &str,
) -> Result<Vec<T>> {
    let call = ApiRequest::get(path_of(T::KIND, namespace)).query("labelSelector", selector);
    let mut objects = Vec::new();
    for object in api.list(&call).await? {
        // The domain's types keep unknown fields as text, which they can take only from text.
        let decoded = serde_json::from_str(&object.to_string());
        objects.push(decoded.with_context(|| format!("cannot read the {}", T::KIND.info().plural))?);
    }
    Ok(objects)
}

impl Project {
    pub fn of(api: &ApiClient, compose: &crate::sources::Compose) -> Self {
        let name = compose.project.name.clone();
        Project { api: api.clone(), name, namespace: compose.translation.namespace.clone() }
    }

    /// Returns the label selector of its objects.
    pub fn selector(&self) -> String {
        format!("{PROJECT_LABEL}={}", project_label(&self.name))
    }

    pub async fn list<T: Resource + DeserializeOwned>(&self) -> Result<Vec<T>> {
        list(&self.api, Some(&self.namespace), &self.selector()).await
    }

    /// Returns the services with their pods, in the order of their names.
    pub async fn services(&self) -> Result<Vec<Service>> {
        // The pods come last, so that none is older than its workload.
        let workloads = Workloads::list(&self.api, Some(&self.namespace), &self.selector()).await;
        Ok(workloads.map_err(|error| self.failed_list(error))?.into_services(self.list().await?))
    }

    /// Explains the error of a list. A grant may be for another namespace than the one that the project's name gives.
    pub(crate) fn failed_list(&self, error: Error) -> Error {
        let own = &self.api.namespace;
        let mut context = format!("listing the project in the namespace {}", self.namespace);
        if error.has_status(403) && *own != self.namespace {
            context.push_str(&format!("; to use your kubeconfig's namespace, add --namespace {own}"));
        }
        error.context(context)
    }

    /// Returns the path of a service's workload.
    fn workload_path(&self, service: &Service) -> String {
        format!("{}/{}", path_of(service.kind, Some(&self.namespace)), service.name())
    }

    pub fn pod_path(&self, pod: &Pod) -> String {
        format!("{}/{}", path_of(Kind::Pod, Some(&self.namespace)), pod.metadata.name)
    }

    /// Returns the name that Docker gives to a container of a service. `number` counts from 1.
    pub fn container_name(&self, service: &Service, number: usize) -> String {
        match service.container_name() {
            Some(name) => name.to_owned(),
            None if service.one_off_of().is_some() => format!("{}-{}", self.name, service.key),
            None => format!("{}-{}-{number}", self.name, service.key),
        }
    }

    /// Returns a signal for changes to the pods and Jobs.
    pub fn changes(&self) -> Changes {
        let changed = Arc::new(Notify::new());
        let [pods, jobs] = [Kind::Pod, Kind::Job].map(|kind| {
            let call = ApiRequest::get(path_of(kind, Some(&self.namespace))).query("labelSelector", self.selector());
            notify_of_changes(self.api.clone(), call, Arc::clone(&changed))
        });
        Changes { host: self.api.host.clone(), changed, watches: Box::pin(join(pods, jobs)) }
    }
}

/// The signal that the services are worth reading again.
pub struct Changes {
    changed: Arc<Notify>,
    /// Never completes. It runs only during a wait, and the transport buffers the events in between.
    watches: BoxFuture<'static, ((), ())>,
    host: Host,
}

impl Changes {
    /// Waits for a change since the last call, but no longer than `limit`. Cancel safe.
    pub async fn wait(&mut self, limit: Duration) {
        let settled = async {
            if self.host.timeout(limit, self.changed.notified()).await.is_some() {
                self.host.sleep(SETTLE_TIME).await;
            }
        };
        tokio::select! {
            biased;
            _ = &mut self.watches => {}
            () = settled => {}
        }
    }
}

async fn notify_of_changes(api: ApiClient, call: ApiRequest, changed: Arc<Notify>) {
    loop {
        let mut watch = api.watch(call.clone(), "");
        while watch.next().await.is_ok() {
            changed.notify_one();
        }
        // The next read of the services reports a server that is gone.
        changed.notify_one();
        api.host.sleep(WATCH_RETRY_INTERVAL).await;
    }
}
