//! The endpoint of the API for the images of one namespace.

use crate::api::{ApiClient, ApiRequest, encode};
use crate::errors::{Error, Result, WithContext as _};
use crate::ports::{BlobReader, ByteStream};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::collections::BTreeSet;
use steersman_application::image_sharing::sent::{FoundImage, LookupPull, SentImages};
use steersman_domain::ImageReference;
use steersman_domain::ports::HeldImage;
use steersman_domain::sent_images::UploadError;

/// The endpoint of the images of one namespace.
#[derive(Clone, Copy)]
pub struct ImageEndpoint<'a> {
    pub api: &'a ApiClient,
    pub namespace: &'a str,
}

impl ImageEndpoint<'_> {
    pub fn path(self, step: &str) -> String {
        let mut path = "/apis/steersman.io/v1/namespaces/".to_owned();
        encode(self.namespace, &mut path);
        format!("{path}/images{step}")
    }

    pub async fn call<T: DeserializeOwned>(self, request: ApiRequest) -> Result<T> {
        // The domain's types keep unknown fields as text, which they can take only from text.
        let text = self.api.json(request).await?.to_string();
        serde_json::from_str(&text).with_context(|| "the server's response about images is not valid")
    }

    pub async fn list(self) -> Result<SentImages> {
        match self.call(ApiRequest::get(self.path(""))).await {
            Err(error) if error.has_status(404) => Err(Error::Unsupported(format!(
                "the cluster at {} has no node on this machine, and does not accept images through its API: update \
                 steer on its servers. Or push the image to a registry, and set the service's `image` and \
                 `pull_policy: always`",
                self.api.server()
            ))),
            listed => listed.with_context(|| format!("cannot list the images of the namespace {}", self.namespace)),
        }
    }

    /// Returns the image that the namespace's pods would get under a name, if the cluster can tell.
    /// `pull_secret` is the manifest of a Secret, or null.
    pub(crate) async fn look_up(self, name: &str, pull_secret: &Value, pull: LookupPull) -> Result<Option<FoundImage>> {
        let request = ApiRequest::post(self.path("/lookup"), pull_secret).query("name", name);
        let request = request.query("pull", pull.as_str());
        Ok(self.call::<Result<Option<FoundImage>, UploadError>>(request).await??)
    }

    /// Describes one of the namespace's images, unless it came from a registry.
    pub async fn describe(self, name: &ImageReference) -> Result<Option<HeldImage>> {
        match self.call(ApiRequest::get(self.path("/describe")).query("name", name.to_string())).await {
            Err(error) if error.has_status(404) => {
                Err(Error::Unsupported("its cluster does not serve images: update steer on its servers".to_owned()))
            }
            described => described,
        }
    }

    /// Returns the names that the pods and revisions of the namespace refer to, with their pins.
    pub async fn in_use(self) -> Result<BTreeSet<ImageReference>> {
        let names: Vec<String> = self.call(ApiRequest::get(self.path("/used"))).await?;
        Ok(names.iter().filter_map(|name| name.parse().ok()).collect())
    }
}

#[async_trait::async_trait]
impl BlobReader for ImageEndpoint<'_> {
    async fn read_blob(&self, name: &str, digest: &str) -> Result<ByteStream> {
        self.api.stream(&ApiRequest::get(self.path("/blob")).query("name", name).query("digest", digest)).await
    }
}
