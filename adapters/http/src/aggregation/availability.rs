//! Checks of the aggregated servers: their resources for discovery, and the condition `Available`.

use crate::service::ApiService;
use crate::service::aggregator::{FRONT_PROXY, RemoteApi};
use crate::webhook::SendError;
use crate::wire::body::Body;
use bytes::Bytes;
use futures_util::future::join_all;
use http::Request;
use serde_json::{Value, json};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use steersman_apiserver::informer::Objects;
use steersman_application::client::{ApiError, Client as _, Part, WriteOptions};
use steersman_domain::dynamic::Dynamic;
use steersman_domain::dynamic::builtin::API_SERVICE;
use steersman_domain::meta::set_condition;
use steersman_domain::{Condition, ConfigMap, Key, Kind, Object, Resource as _};

/// Interval between checks. Clients wait for `Available` after they have installed a server.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Timeout of a check, as in Kubernetes.
const CHECK_TIMEOUT: Duration = Duration::from_secs(5);

impl ApiService {
    /// Returns the registered servers. They are checked from the first time that there is one.
    pub(crate) async fn remote_apis(&self) -> Result<Arc<Objects<RemoteApi>>, ApiError> {
        // Their servers are in the network of the source.
        if self.mirrored().is_some() {
            return Ok(Arc::default());
        }
        let apis = self.aggregator().apis.get(self.api()).await?;
        if !apis.is_empty() && !self.aggregator().is_checking.swap(true, Ordering::AcqRel) {
            let service = self.clone();
            self.spawn_loop("api-services", move || Box::pin(service.clone().check_until_stopped()));
        }
        Ok(apis)
    }

    async fn check_until_stopped(self) {
        let mut stopping = self.stopping();
        loop {
            let apis = self.aggregator().apis.get(self.api()).await.unwrap_or_default();
            let published = if apis.is_empty() { Ok(()) } else { self.publish_authentication().await };
            let checked = join_all(apis.iter().map(|((_, name), api)| self.check(name, api))).await;
            for error in checked.into_iter().chain([published]).filter_map(Result::err) {
                tracing::debug!(%error, "failed to write an APIService update; retrying");
            }
            tokio::select! {
                _ = stopping.wait_for(|stop| *stop) => return,
                () = self.api().clock().sleep(CHECK_INTERVAL) => {}
            }
        }
    }

    /// Creates the ConfigMap from which aggregated servers learn how to verify their clients.
    async fn publish_authentication(&self) -> Result<(), ApiError> {
        let key = Key::new(Kind::ConfigMap, "kube-system", "extension-apiserver-authentication");
        let Some(certificate) = self.config().authority.as_ref().map(|authority| authority.certificate()) else {
            return Ok(());
        };
        let data = json!({"client-ca-file": certificate, "requestheader-client-ca-file": certificate,
            "requestheader-allowed-names": json!([FRONT_PROXY]).to_string(),
            "requestheader-username-headers": r#"["X-Remote-User"]"#, "requestheader-group-headers": r#"["X-Remote-Group"]"#,
            "requestheader-extra-headers-prefix": r#"["X-Remote-Extra-"]"#});
        let map = json!({"metadata": {"namespace": key.namespace, "name": key.name}, "data": data});
        let map = Object::from_value(key.kind, map).map_err(|error| ApiError::BadRequest(error.to_string()))?;
        let data = |object: &Object| ConfigMap::from_object(object).map(|map| map.data.clone());
        match self.api().get_local(&key).await {
            Ok(stored) if data(&stored.object) == data(&map) => Ok(()),
            Ok(_) => self.api().update(map, Part::Main, &write_options()).await.map(drop),
            Err(_) => self.api().create(map, &write_options()).await.map(drop),
        }
    }

    /// Checks a server and writes the result to its status.
    async fn check(&self, name: &str, api: &RemoteApi) -> Result<(), ApiError> {
        let timed_out = |_| Err(format!("no response within {} s", CHECK_TIMEOUT.as_secs()).into());
        let found = match api.is_builtin {
            true => Ok(Value::Null),
            false => tokio::time::timeout(CHECK_TIMEOUT, self.discover(api)).await.unwrap_or_else(timed_out),
        };
        let (reason, message) = match &found {
            Ok(_) if api.is_builtin => ("Local", "Local APIServices are always available".to_owned()),
            Ok(_) => ("Passed", "all checks passed".to_owned()),
            Err(error @ SendError::NoEndpoints(_)) => ("MissingEndpoints", error.to_string()),
            Err(error @ SendError::NoService(_)) => ("ServiceNotFound", error.to_string()),
            Err(error @ SendError::Failed(_)) => ("FailedDiscoveryCheck", error.to_string()),
        };
        let available = Condition::new("Available", found.is_ok(), reason, &message, self.api().now().truncated());
        *api.resources.lock() = found.ok().map(Arc::new);
        let stored = self.api().get_local(&API_SERVICE.key("", name)).await?;
        let Some(object) = Dynamic::of(&stored.object) else { return Ok(()) };
        let mut conditions: Vec<Condition> =
            serde_json::from_value(object.status_value()["conditions"].take()).unwrap_or_default();
        // Messages differ between servers and attempts, and are not worth a write.
        if !conditions.iter().any(|old| old.kind == available.kind && old.reason == available.reason) {
            set_condition(&mut conditions, available);
            self.api()
                .update(object.with_status(&json!({"conditions": conditions})), Part::Status, &write_options())
                .await?;
        }
        Ok(())
    }

    /// Returns the `APIResourceList` of a server, unless it is unavailable.
    pub(crate) async fn remote_resources(&self, api: &RemoteApi) -> Option<Arc<Value>> {
        let checked = api.resources.lock().clone();
        match checked {
            // This revision of the APIService has not been checked yet.
            None if api.is_available => {
                tokio::time::timeout(CHECK_TIMEOUT, self.discover(api)).await.ok()?.ok().map(Arc::new)
            }
            checked => checked,
        }
    }

    async fn discover(&self, api: &RemoteApi) -> Result<Value, SendError> {
        let request = Request::get(format!("/apis/{}/{}", api.group, api.version)).header("accept", "application/json");
        let request =
            request.header("x-remote-user", "system:kube-aggregator").header("x-remote-group", "system:masters");
        let response = self.send_to(api, request.body(Bytes::new()).map_err(|error| error.to_string())?).await?;
        if !response.status().is_success() {
            return Err(format!("bad status from {}: {}", api.config.authority(), response.status().as_u16()).into());
        }
        let body = response.into_body().read().await.map_err(|error| error.to_string())?;
        serde_json::from_slice(&body).map_err(|error| format!("the discovery document is not JSON: {error}").into())
    }

    /// Sends a request with the front-proxy certificate.
    pub(super) async fn send_to(
        &self,
        api: &RemoteApi,
        request: Request<Bytes>,
    ) -> Result<http::Response<Body>, SendError> {
        let identity = self.aggregator().identity(self.config().authority.as_deref());
        Ok(self.webhooks().send(self.api(), &api.config, identity.as_ref(), request).await?.map(Body::from))
    }
}

fn write_options() -> WriteOptions {
    WriteOptions { field_manager: "kube-apiserver".into(), ..WriteOptions::default() }
}
