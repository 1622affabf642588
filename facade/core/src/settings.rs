//! Settings that select a cluster's adapters, using the same keys as `steersman.toml`.

#[cfg(feature = "postgres")]
use crate::cluster::host_ports::SecretUrl;
use crate::repositories::{InMemoryNodeRepository, InMemoryPodRepository};
use crate::{ClusterBuilder, ClusterCidr, Storage};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

/// Settings that serde can read from TOML, JSON or the [environment](Settings::from_env).
///
/// Each setting corresponds to the [`ClusterBuilder`] method it links to. If a setting is missing, the builder keeps
/// its current value.
///
/// ```
/// use steersman::{Cluster, Settings};
///
/// let settings: Settings = serde_json::from_str(r#"{"store": "memory", "server-name": "a"}"#)?;
/// let builder = Cluster::builder().settings(settings);
/// # Ok::<(), serde_json::Error>(())
/// ```
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
#[non_exhaustive]
pub struct Settings {
    /// `store`: `memory`, `sqlite:PATH`, `postgres://…` or `raft`; see [`ClusterBuilder::storage`].
    pub store: Option<Storage>,
    /// `data-dir`: see [`ClusterBuilder::data_dir`].
    pub data_dir: Option<PathBuf>,
    /// `encryption-keys`: see [`ClusterBuilder::encryption_keys`].
    pub encryption_keys: Option<PathBuf>,
    /// `listen`: see [`ClusterBuilder::listen`].
    pub listen: Option<SocketAddr>,
    /// `advertise-address`: see [`ClusterBuilder::address`].
    pub advertise_address: Option<IpAddr>,
    /// `server-name`: see [`ClusterBuilder::server_name`].
    pub server_name: Option<String>,
    /// `default-runtime`: see [`ClusterBuilder::default_runtime`].
    pub default_runtime: Option<String>,
    /// `cluster-cidr`: see [`ClusterBuilder::cluster_cidr`].
    pub cluster_cidr: Option<ClusterCidr>,
    /// `repositories`: `memory` or `postgres://…`; see [`ClusterBuilder::repositories`].
    repositories: Option<Repositories>,
    /// `redis`: see [`ClusterBuilder::redis`].
    #[cfg(feature = "redis")]
    redis: Option<SecretUrl>,
    #[cfg(not(feature = "redis"))]
    #[serde(rename = "redis", deserialize_with = "refuse_redis")]
    _redis: (),
}

#[cfg(not(feature = "redis"))]
fn refuse_redis<'de, D: Deserializer<'de>>(_: D) -> Result<(), D::Error> {
    Err(D::Error::custom("`redis`: build this program with the `redis` feature of the `steersman` crate"))
}

/// The value of the setting `repositories`.
#[derive(Clone, Debug)]
enum Repositories {
    Memory,
    #[cfg(feature = "postgres")]
    Postgres(SecretUrl),
}

/// An error returned when an environment variable has an invalid value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{variable}: {problem}")]
pub struct SettingsError {
    variable: String,
    problem: String,
}

const KEYS: [&str; 10] = [
    "store",
    "data-dir",
    "encryption-keys",
    "listen",
    "advertise-address",
    "server-name",
    "default-runtime",
    "cluster-cidr",
    "repositories",
    "redis",
];

impl Settings {
    /// Reads settings from environment variables such as `STEERSMAN_DATA_DIR`. Empty variables count as unset.
    ///
    /// # Errors
    /// Fails if a value is invalid.
    pub fn from_env() -> Result<Self, SettingsError> {
        Self::from_variables(|name| std::env::var_os(name))
    }

    fn from_variables(read: impl Fn(&str) -> Option<std::ffi::OsString>) -> Result<Self, SettingsError> {
        let mut values = Map::new();
        let mut settings = Settings::default();
        for key in KEYS {
            let variable = format!("STEERSMAN_{}", key.to_uppercase().replace('-', "_"));
            let Some(text) = read(&variable).filter(|text| !text.is_empty()) else { continue };
            let invalid = |problem: String| SettingsError { variable: variable.clone(), problem };
            values.insert(key.into(), text.to_str().ok_or_else(|| invalid("the value is not UTF-8".into()))?.into());
            // After each value, so that the error names its variable.
            settings =
                Settings::deserialize(Value::from(values.clone())).map_err(|error| invalid(error.to_string()))?;
        }
        Ok(settings)
    }
}

impl<'de> Deserialize<'de> for Storage {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(|error| {
            let missing = match text.split(':').next() {
                Some("raft") if cfg!(not(feature = "replication")) => "raft",
                Some("sqlite") if cfg!(not(feature = "sqlite")) => "sqlite",
                Some("postgres" | "postgresql") if cfg!(not(feature = "postgres")) => "postgres",
                _ => return D::Error::custom(format_args!("`store`: {error}")),
            };
            D::Error::custom(format_args!(
                "`store`: build this program with the `{missing}` feature of the `steersman` crate"
            ))
        })
    }
}

impl<'de> Deserialize<'de> for Repositories {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        match text.split("://").next() {
            _ if text == "memory" => Ok(Repositories::Memory),
            #[cfg(feature = "postgres")]
            Some("postgres" | "postgresql") => Ok(Repositories::Postgres(SecretUrl(text))),
            #[cfg(not(feature = "postgres"))]
            Some("postgres" | "postgresql") => Err(D::Error::custom(
                "`repositories`: build this program with the `postgres` feature of the `steersman` crate",
            )),
            _ => Err(D::Error::custom("`repositories`: use memory or postgres://USER@HOST/DATABASE")),
        }
    }
}

impl Repositories {
    fn apply(builder: ClusterBuilder, repositories: Self) -> ClusterBuilder {
        match repositories {
            Repositories::Memory => {
                builder.repositories(Arc::new(InMemoryPodRepository::new()), Arc::new(InMemoryNodeRepository::new()))
            }
            #[cfg(feature = "postgres")]
            Repositories::Postgres(url) => {
                let mut builder = builder;
                builder.repositories_url = Some(url);
                builder
            }
        }
    }
}

impl ClusterBuilder {
    /// Applies the settings that are present.
    ///
    /// ```
    /// use steersman::{Cluster, Settings};
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    /// let settings: Settings = serde_json::from_str(r#"{"repositories": "memory", "server-name": "north"}"#)?;
    /// let cluster = Cluster::builder().settings(settings).start().await?;
    /// assert_eq!(cluster.consensus().state().await.member, "north");
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn settings(self, settings: Settings) -> Self {
        let mut builder = settings.store.into_iter().fold(self, Self::storage);
        // Without the feature `server`, these four have no method, and the start refuses them.
        builder.data_dir = settings.data_dir.or(builder.data_dir);
        builder.listen = settings.listen.or(builder.listen);
        builder.address = settings.advertise_address.or(builder.address);
        builder.cluster_cidr = settings.cluster_cidr.or(builder.cluster_cidr);
        let builder = settings.encryption_keys.into_iter().fold(builder, Self::encryption_keys);
        let builder = settings.server_name.iter().fold(builder, |builder, name| builder.server_name(name));
        let builder = settings.repositories.into_iter().fold(builder, Repositories::apply);
        #[cfg(feature = "redis")]
        let builder = settings.redis.iter().fold(builder, |builder, url| builder.redis(&url.0));
        settings.default_runtime.iter().fold(builder, |builder, handler| builder.default_runtime(handler))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_are_read_and_named_in_errors() {
        let with = |listen: &'static str| {
            Settings::from_variables(|name| match name {
                "STEERSMAN_STORE" => Some("memory".into()),
                "STEERSMAN_LISTEN" => Some(listen.into()),
                _ => None,
            })
        };
        let settings = with("127.0.0.1:1").expect("valid");
        assert_eq!((settings.store, settings.listen), (Some(Storage::Memory), Some(([127, 0, 0, 1], 1).into())));
        assert_eq!(with("").expect("unset").listen, None);
        assert!(with("here").expect_err("invalid").to_string().starts_with("STEERSMAN_LISTEN: invalid socket address"));
    }

    #[test]
    fn errors_name_the_key_and_the_remedy() {
        let error = |json| serde_json::from_str::<Settings>(json).expect_err("invalid").to_string();
        assert!(error(r#"{"store": "disk"}"#).starts_with("`store`: unknown store: use raft, sqlite:PATH"));
        assert!(
            error(r#"{"data_dir": "/a"}"#).starts_with("unknown field `data_dir`, expected one of `store`, `data-dir`")
        );
    }
}
