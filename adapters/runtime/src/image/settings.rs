//! The settings of an image store.

use http::Uri;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;
use steersman_domain::canonical_registry;

/// Access to registries, and the limits of the store.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ImageSettings {
    /// Directory of the store. `None`: `images` in the data directory.
    pub directory: Option<PathBuf>,
    /// Servers to try in order, before the registry of an image.
    pub mirrors: Vec<RegistryMirror>,
    /// Registries that may serve plain HTTP. Those on loopback always may, but pods under Pod Security pull from them
    /// only if they are listed.
    pub insecure_registries: Vec<String>,
    /// PEM files with authorities to trust beside those of the system.
    pub ca_files: Vec<PathBuf>,
    /// Docker's `config.json`, with the accounts of the host. By default it is in `$DOCKER_CONFIG` or
    /// `~/.docker`. A directory `certs.d` beside it is read like `/etc/docker/certs.d`.
    pub docker_config: Option<PathBuf>,
    /// Time for which a registry may be silent. 30 seconds by default.
    pub timeout: Duration,
    /// Time that a registry may take before it starts to send a layer. A pull-through cache may have to download all of
    /// it first. Five minutes by default.
    pub layer_timeout: Duration,
    /// Usage of the disk in percent at which unused images are removed, until it is five points
    /// lower. 85 by default, as in Kubernetes; 100 removes none.
    pub collection_threshold: u8,
}

impl Default for ImageSettings {
    fn default() -> Self {
        let named = std::env::var_os("DOCKER_CONFIG").filter(|value| !value.is_empty()).map(PathBuf::from);
        // systemd sets no `HOME`. The user database has the directory then.
        let docker = named.or_else(|| Some(std::env::home_dir()?.join(".docker")));
        ImageSettings {
            directory: None,
            mirrors: Vec::new(),
            insecure_registries: Vec::new(),
            ca_files: Vec::new(),
            docker_config: docker.map(|directory| directory.join("config.json")),
            timeout: Duration::from_secs(30),
            layer_timeout: Duration::from_secs(300),
            collection_threshold: 85,
        }
    }
}

impl ImageSettings {
    /// Returns the hosts of the insecure registries, as they appear in the names of images.
    pub(super) fn insecure_hosts(&self) -> impl Iterator<Item = String> {
        let listed = self.insecure_registries.iter();
        listed.map(|text| canonical_registry(text.trim().trim_start_matches("http://").trim_end_matches('/')))
    }
}

/// A server with the images of a registry. It is written `REGISTRY=URL`, where `*` stands for all
/// registries. A URL alone is a mirror of `docker.io`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegistryMirror {
    registry: String,
    /// Ends with the path of the API, without a slash.
    pub(super) url: String,
}

impl RegistryMirror {
    pub(super) fn serves(&self, registry: &str) -> bool {
        self.registry == "*" || self.registry == registry
    }
}

impl std::fmt::Display for RegistryMirror {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}={}", self.registry, self.url)
    }
}

impl FromStr for RegistryMirror {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (registry, url) = text.split_once('=').unwrap_or((steersman_domain::DEFAULT_REGISTRY, text));
        let invalid = || "expected REGISTRY=URL, such as docker.io=https://mirror.example.com".to_owned();
        let uri: Uri = url.trim().parse().map_err(|_| invalid())?;
        let scheme = uri.scheme_str().filter(|scheme| matches!(*scheme, "http" | "https")).ok_or_else(invalid)?;
        let authority = uri.authority().filter(|_| !registry.trim().is_empty()).ok_or_else(invalid)?;
        if authority.as_str().contains('@') {
            return Err("the URL must not contain credentials: put them in ~/.docker/config.json".into());
        }
        let path = uri.path().trim_end_matches('/');
        let api = if path.split('/').any(|part| part == "v2") { "" } else { "/v2" };
        Ok(RegistryMirror {
            registry: canonical_registry(registry.trim()),
            url: format!("{scheme}://{authority}{path}{api}"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mirrors_are_completed() {
        for (text, expected) in [
            ("https://m.test/", "docker.io=https://m.test/v2"),
            (" Quay.io = http://m.test:5000 ", "quay.io=http://m.test:5000/v2"),
            ("*=https://m.test/v2/proxy/", "*=https://m.test/v2/proxy"),
        ] {
            let mirror: RegistryMirror = text.parse().unwrap();
            assert_eq!((mirror.to_string().as_str(), expected.parse()), (expected, Ok(mirror)));
        }
        for bad in ["", "m.test", "=https://m.test", "quay.io=ftp://m.test", "https://a:b@m.test"] {
            assert!(bad.parse::<RegistryMirror>().is_err(), "{bad}");
        }
    }
}
