//! Objects that a pod refers to: ConfigMaps, Secrets, volumes and services, as read for one start
//! of a container.

use super::error::ConfigError;
use base64::Engine as _;
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_domain::ports::RegistryCredential;
use steersman_domain::{ConfigMap, DockerConfig, ImageReference, Key, Kind, Resource, Secret, Service, Stored, Str};

/// The objects for one start of a container, read at its beginning.
#[derive(Clone, Debug, Default)]
pub struct Sources {
    /// `None`: the object does not exist.
    pub objects: BTreeMap<Key, Option<Arc<Stored>>>,
    /// Services of the namespace, for their environment variables.
    pub services: Vec<Arc<Service>>,
}

impl Sources {
    /// Returns an object of a kind, if it exists.
    pub(crate) fn get<T: Resource>(&self, namespace: &str, name: &str) -> Option<&Arc<T>> {
        self.objects.get(&Key::new(T::KIND, namespace, name)).and_then(Option::as_ref)?.typed::<T>()
    }

    fn find(&self, kind: Kind, kind_name: &str, namespace: &str, name: &str) -> Result<&Arc<Stored>, ConfigError> {
        let found = self.objects.get(&Key::new(kind, namespace, name)).and_then(Option::as_ref);
        found.ok_or_else(|| ConfigError(format!("{kind_name} \"{name}\" not found")))
    }

    /// Returns a ConfigMap; `None` if it is optional and does not exist.
    pub(super) fn config_map(
        &self,
        namespace: &str,
        name: &str,
        optional: bool,
    ) -> Result<Option<&Arc<ConfigMap>>, ConfigError> {
        match self.find(Kind::ConfigMap, "configmap", namespace, name) {
            Ok(stored) => Ok(stored.typed::<ConfigMap>()),
            Err(_) if optional => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns a Secret; `None` if it is optional and does not exist.
    pub(super) fn secret(
        &self,
        namespace: &str,
        name: &str,
        optional: bool,
    ) -> Result<Option<&Arc<Secret>>, ConfigError> {
        match self.find(Kind::Secret, "secret", namespace, name) {
            Ok(stored) => Ok(stored.typed::<Secret>()),
            Err(_) if optional => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// Decodes a base64 value. The error names the object and key.
pub(super) fn decode_base64(kind_name: &str, name: &str, key: &str, text: &str) -> Result<Vec<u8>, ConfigError> {
    base64::engine::general_purpose::STANDARD
        .decode(text)
        .map_err(|e| ConfigError(format!("key {key} of {kind_name} {name} is not valid base64: {e}")))
}

/// Returns the accounts that an image pull secret has for an image.
pub fn pull_credentials(secret: &Secret, image: &ImageReference) -> Result<Vec<RegistryCredential>, ConfigError> {
    let entry = [".dockerconfigjson", ".dockercfg"].into_iter().find_map(|key| Some((key, secret.data.get(key)?)));
    let (key, text) = entry.ok_or_else(|| {
        ConfigError("it has no key .dockerconfigjson: create it with `kubectl create secret docker-registry`".into())
    })?;
    let config = DockerConfig::parse(&decode_base64("Secret", &secret.metadata.name, key, text)?);
    Ok(config.map_err(ConfigError)?.credentials(image))
}

/// Returns the text values of a ConfigMap by key.
pub(super) fn config_values(map: &Arc<ConfigMap>) -> Vec<(String, Vec<u8>)> {
    map.data.iter().map(|(key, text)| (key.to_string(), text.as_bytes().to_vec())).collect()
}

/// Returns the values of a Secret by key.
pub(crate) fn secret_values(secret: &Arc<Secret>) -> Result<Vec<(String, Vec<u8>)>, ConfigError> {
    let decode =
        |(key, text): (&Str, &Str)| Ok((key.to_string(), decode_base64("Secret", &secret.metadata.name, key, text)?));
    secret.data.iter().map(decode).collect()
}
