//! Connects a handle to an existing cluster through the `kube` crate.

use super::Handle;
use crate::SystemClock;
use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::{Request, Response};
use kube::config::{Config, KubeConfigOptions, Kubeconfig};
use std::path::Path;
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_http::{Body, ForeignClient, Transport};

struct Kube(kube::Client);

/// Returns an error with its causes.
fn explained(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    for cause in std::iter::successors(error.source(), |cause| cause.source()).map(ToString::to_string) {
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}

#[async_trait::async_trait]
impl Transport for Kube {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Body>, String> {
        let response = self.0.send(request.map(Into::into)).await.map_err(|error| explained(&error))?;
        Ok(response.map(|body| Body::stream(body.map_err(Into::into).into_data_stream())))
    }
}

impl Handle {
    /// Connects to an existing Kubernetes or Steersman cluster.
    ///
    /// If you don't pass a file, this reads the files in `KUBECONFIG`, or `~/.kube/config`. If you don't pass a
    /// context, it uses the current one. Credential plugins are rerun when their token expires. See
    /// `docs/reference/kubernetes.md` for how this differs from an in-process cluster.
    ///
    /// Requires the `kube` feature.
    ///
    /// # Errors
    /// Returns [`ApiError::BadRequest`] if the kubeconfig is unusable. Also fails if the server does not respond or
    /// rejects the credentials.
    pub async fn connect(kubeconfig: Option<&Path>, context: Option<&str>) -> Result<Self, ApiError> {
        let unusable =
            |error: &dyn std::error::Error| ApiError::BadRequest(format!("kubeconfig: {}", explained(error)));
        let file = kubeconfig.map_or_else(Kubeconfig::read, Kubeconfig::read_from).map_err(|error| unusable(&error))?;
        let options = KubeConfigOptions { context: context.map(str::to_owned), ..KubeConfigOptions::default() };
        let config = Config::from_custom_kubeconfig(file, &options).await.map_err(|error| unusable(&error))?;
        Self::with_kube_client(config.try_into().map_err(|error: kube::Error| unusable(&error))?).await
    }

    /// Like [`Handle::connect`], but takes a client you have already configured, for example with a pod's service
    /// account.
    ///
    /// # Errors
    /// Fails if the server does not respond or rejects the credentials.
    pub async fn with_kube_client(client: kube::Client) -> Result<Self, ApiError> {
        let client = ForeignClient(Arc::new(Kube(client)));
        client.check().await?;
        Ok(Handle::over(Arc::new(client.clone()), Arc::new(SystemClock::new())).with_reader(Arc::new(client)))
    }
}
