//! Looks up the image that a namespace's pods would get under a name, for a client that has no image store.

use super::command::{Reply, WORK_TIMEOUT, read_reply, within};
use super::{NamespaceImages, unavailable};
use crate::api::node_request::SentCommand;
use serde::{Deserialize, Serialize};
use serde_json::json;
use steersman_application::client::{ApiError, Client as _};
use steersman_application::image_sharing::sent::{FoundImage, LookupPull};
use steersman_application::pod::config::pull_credentials;
use steersman_domain::ports::StreamInput;
use steersman_domain::sent_images::{UploadError, owner};
use steersman_domain::{ImageReference, Key, Kind, Object, ObjectMeta, PodSpec, Secret, Str};

/// The input of [`SentCommand::Lookup`]. It holds passwords, so it is not part of the command.
#[derive(Serialize, Deserialize)]
pub(crate) struct Lookup {
    pub(crate) namespace: Str,
    pub(crate) image: Str,
    pub(crate) pull: LookupPull,
    /// See [`PullRequest::is_confined`](steersman_domain::ports::PullRequest::is_confined).
    pub(crate) is_confined: bool,
    pub(crate) logins: Vec<Login>,
}

/// Registry credentials from a pull secret.
#[derive(Serialize, Deserialize)]
pub(crate) struct Login {
    /// The Secret, as `NAMESPACE/NAME`.
    pub(crate) secret: Str,
    pub(crate) username: String,
    pub(crate) password: String,
}

impl NamespaceImages {
    /// Returns an image, which a trusted node pulls with the rights of the namespace's pods.
    /// `pull_secret` need not be stored yet. Returns `None` if no node can look, or if the image is missing and
    /// may not be pulled.
    pub async fn look_up(
        &self,
        name: &str,
        pull_secret: Option<Secret>,
        pull: LookupPull,
    ) -> Reply<Option<FoundImage>> {
        let image = name.parse::<ImageReference>().map_err(|error| UploadError::Refused(error.to_string()))?;
        if owner(&image).is_some() {
            return Err(UploadError::Refused(format!("{name} is an internal name: use the name that pods write")));
        }
        let lookup = Lookup {
            namespace: self.namespace.clone(),
            image: image.to_string().into(),
            pull,
            is_confined: self.confines_pulls().await?,
            logins: self.logins(&image, pull_secret).await?,
        };
        let mut result = Ok(None);
        for node in self.suppliers().await?.trusted_nodes() {
            result = self.ask(&node.metadata.name, &lookup).await;
            if matches!(result, Ok(Some(_))) {
                break;
            }
        }
        result
    }

    async fn ask(&self, node: &str, lookup: &Lookup) -> Reply<Option<FoundImage>> {
        let asking = async {
            let mut stream = SentCommand::Lookup.open(&self.api, node).await?;
            stream.input.send(StreamInput::Data(json!(lookup).to_string().into())).await;
            stream.input.send(StreamInput::End).await;
            read_reply(node, stream).await
        };
        within(&self.api, node, WORK_TIMEOUT, asking).await
    }

    /// Returns whether the namespace's pods may not pull from their host's own addresses.
    async fn confines_pulls(&self) -> Reply<bool> {
        let stored = self.find(&Key::cluster(Kind::Namespace, &self.namespace)).await?;
        let planned = ObjectMeta { name: self.namespace.clone(), ..ObjectMeta::default() };
        let policy = self.api.pod_security.policy(stored.as_ref().map_or(&planned, Object::meta), "");
        Ok(!policy.enforce.is_privileged() || self.api.switches.no_host_loopback)
    }

    /// Returns the image's credentials in `given`, or else in the pull secrets of the default service account.
    async fn logins(&self, image: &ImageReference, given: Option<Secret>) -> Reply<Vec<Login>> {
        let mut logins = given.map(|secret| self.logins_in(&secret, image)).unwrap_or_default();
        if !logins.is_empty() {
            return Ok(logins);
        }
        let account = self.find(&Key::new(Kind::ServiceAccount, &self.namespace, "default")).await?;
        let mut pod = PodSpec::default();
        if let Some(Object::ServiceAccount(account)) = account {
            pod.image_pull_secrets = account.image_pull_secrets.clone();
        }
        for name in pod.image_pull_secrets() {
            if let Some(Object::Secret(secret)) = self.find(&Key::new(Kind::Secret, &self.namespace, &name)).await? {
                logins.extend(self.logins_in(&secret, image));
            }
        }
        Ok(logins)
    }

    fn logins_in(&self, secret: &Secret, image: &ImageReference) -> Vec<Login> {
        let name: Str = format!("{}/{}", self.namespace, secret.metadata.name).into();
        let credentials = pull_credentials(secret, image).unwrap_or_default().into_iter();
        credentials.map(|it| Login { secret: name.clone(), username: it.username, password: it.password }).collect()
    }

    async fn find(&self, key: &Key) -> Reply<Option<Object>> {
        match self.api.get(key).await {
            Ok(stored) => Ok(Some(stored.object.clone())),
            Err(ApiError::NotFound(_)) => Ok(None),
            Err(error) => Err(unavailable(error)),
        }
    }
}
