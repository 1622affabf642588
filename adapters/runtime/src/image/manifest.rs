//! The JSON documents of an image: index, manifest and configuration. Docker's and OCI's formats
//! differ only in media types, so the fields decide what a document is.

use super::any_case::AnyCase;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use steersman_domain::is_digest;
use steersman_domain::ports::ImageError;

/// Maximum size of a document, as in registries.
pub(super) const MAX_DOCUMENT_BYTES: usize = 4 << 20;
/// Maximum number of indexes on the way to a manifest.
pub(super) const MAX_INDEX_DEPTH: usize = 4;
/// Maximum number of layers. Docker builds at most 127.
const MAX_LAYERS: usize = 256;

pub(super) const MANIFEST_TYPE: &str = "application/vnd.oci.image.manifest.v1+json";
pub(super) const ACCEPTED_TYPES: &str = "application/vnd.oci.image.index.v1+json, \
    application/vnd.oci.image.manifest.v1+json, application/vnd.docker.distribution.manifest.list.v2+json, \
    application/vnd.docker.distribution.manifest.v2+json";

/// A reference to a blob.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Descriptor {
    pub(super) digest: String,
    pub(super) size: u64,
    #[serde(default, skip_serializing)]
    pub(super) platform: Option<Platform>,
    #[serde(default, skip_serializing)]
    pub(super) annotations: Option<BTreeMap<String, String>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub(super) struct Platform {
    os: String,
    architecture: String,
    variant: String,
}

impl Platform {
    fn architecture_of_host() -> &'static str {
        match std::env::consts::ARCH {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            other => other,
        }
    }

    fn is_linux(&self) -> bool {
        ["", "linux"].contains(&self.os.as_str())
    }

    fn runs_here(&self) -> bool {
        self.is_linux()
            && ["", Self::architecture_of_host(), std::env::consts::ARCH].contains(&self.architecture.as_str())
    }

    /// Returns whether every processor of the architecture runs it.
    fn is_baseline(&self) -> bool {
        matches!(self.variant.as_str(), "" | "v1" | "v8")
    }

    fn mismatch<'a>(offered: impl Iterator<Item = &'a Platform>) -> ImageError {
        // Attestations have the platform unknown/unknown.
        let known = offered.filter(|platform| platform.os != "unknown").take(16);
        let offered: Vec<_> = known.map(|p| printable(&format!("{}/{}", p.os, p.architecture))).collect();
        let host = Self::architecture_of_host();
        let offered = offered.join(", ");
        ImageError::NotFound(format!("no match for the platform linux/{host}: the image is for [{offered}]"))
    }
}

/// The blobs of an image for one platform.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Manifest {
    pub(super) config: Descriptor,
    /// The lowest comes first.
    pub(super) layers: Vec<Descriptor>,
}

/// The meaning of a document for this host.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Document {
    /// An index, with the digest of its entry for this platform.
    Index(String),
    Manifest(Manifest),
}

#[derive(Deserialize)]
pub(super) struct RawDocument {
    pub(super) manifests: Option<Vec<Descriptor>>,
    config: Option<Descriptor>,
    layers: Option<Vec<Descriptor>>,
}

impl Document {
    pub(super) fn parse(bytes: &[u8]) -> Result<Self, ImageError> {
        let raw: RawDocument = parse_json("manifest", bytes)?;
        let all = raw.manifests.iter().chain(&raw.layers).flatten().chain(&raw.config);
        check_digests(all.map(|descriptor| &descriptor.digest))?;
        if let Some(entries) = raw.manifests {
            let usable = entries.iter().filter(|entry| entry.platform.as_ref().is_none_or(Platform::runs_here));
            let best = usable.min_by_key(|entry| !entry.platform.as_ref().is_some_and(Platform::is_baseline));
            let best = best.ok_or_else(|| Platform::mismatch(entries.iter().flat_map(|entry| &entry.platform)))?;
            return Ok(Document::Index(best.digest.clone()));
        }
        let config = raw.config.ok_or_else(|| {
            ImageError::Invalid("the manifest has no configuration: push the image again in a current format".into())
        })?;
        Ok(Document::Manifest(Manifest { config, layers: raw.layers.unwrap_or_default() }))
    }
}

/// The configuration of an image.
#[derive(Debug, Deserialize)]
pub(super) struct Config {
    #[serde(flatten)]
    platform: Platform,
    pub(super) config: Option<RunConfig>,
    rootfs: Option<RootFs>,
}

#[derive(Debug, Deserialize)]
struct RootFs {
    diff_ids: Option<Vec<String>>,
}

/// The defaults of an image's containers, read through [`AnyCase`]. Builders write `null` for fields without a value.
#[derive(Clone, Debug, Default, Deserialize)]
pub(crate) struct RunConfig {
    pub(crate) user: Option<String>,
    pub(crate) env: Option<Vec<String>>,
    pub(crate) entrypoint: Option<Vec<String>>,
    pub(crate) cmd: Option<Vec<String>>,
    #[serde(rename = "workingdir")]
    pub(crate) working_dir: Option<String>,
    #[serde(rename = "stopsignal")]
    pub(crate) stop_signal: Option<String>,
    pub(crate) volumes: Option<BTreeMap<String, serde::de::IgnoredAny>>,
    /// The fields for health checks are decoded only on request, so that a strange value stops no image.
    pub(super) healthcheck: Option<serde_json::Value>,
    pub(super) shell: Option<serde_json::Value>,
    #[serde(rename = "exposedports")]
    pub(super) exposed_ports: Option<serde_json::Value>,
}

impl Config {
    pub(super) fn parse(bytes: &[u8]) -> Result<Self, ImageError> {
        let AnyCase::<Config>(config) = parse_json("image configuration", bytes)?;
        if config.rootfs.is_none() {
            return Err(ImageError::Invalid(
                "this is not a container image, but another kind of artifact, such as a Helm chart".into(),
            ));
        }
        if config.diff_ids().len() > MAX_LAYERS {
            return Err(ImageError::Invalid(format!("the image has more than {MAX_LAYERS} layers")));
        }
        check_digests(config.diff_ids())?;
        Ok(config)
    }

    /// Refuses another operating system, and warns of another architecture, which an emulator may run.
    /// An index overrules this, since cross-built images often name the architecture of their builder.
    pub(super) fn check_platform(&self, image: &str) -> Result<(), ImageError> {
        if !self.platform.is_linux() {
            return Err(Platform::mismatch([&self.platform].into_iter()));
        }
        if !self.platform.runs_here() {
            tracing::warn!(
                "the image {} is built for {}, but this host is {}: running it requires an emulator registered with \
                 binfmt_misc",
                printable(image),
                printable(&self.platform.architecture),
                Platform::architecture_of_host()
            );
        }
        Ok(())
    }

    /// Returns the digests of the uncompressed layers, the lowest first.
    pub(super) fn diff_ids(&self) -> &[String] {
        self.rootfs.as_ref().and_then(|rootfs| rootfs.diff_ids.as_deref()).unwrap_or_default()
    }

    /// Returns each layer of a manifest with the digest of its content.
    pub(super) fn layers_of(&self, manifest: &Manifest) -> Result<Vec<(Descriptor, String)>, ImageError> {
        let listed = manifest.layers.len();
        let expected = self.diff_ids().len();
        if listed != expected {
            return Err(ImageError::Invalid(format!(
                "the manifest lists {listed} layers, but the image configuration lists {expected}"
            )));
        }
        Ok(manifest.layers.iter().cloned().zip(self.diff_ids().iter().cloned()).collect())
    }
}

pub(super) fn parse_json<'a, T: Deserialize<'a>>(what: &str, bytes: &'a [u8]) -> Result<T, ImageError> {
    serde_json::from_slice(bytes).map_err(|error| ImageError::Invalid(printable(&format!("invalid {what}: {error}"))))
}

/// Digests become file names, so all are checked on arrival.
pub(super) fn check_digests<'a>(digests: impl IntoIterator<Item = &'a String>) -> Result<(), ImageError> {
    match digests.into_iter().find(|digest| !is_digest(digest)) {
        Some(digest) => Err(ImageError::Invalid(format!("{:?} is not a SHA-256 digest", printable(digest)))),
        None => Ok(()),
    }
}

/// Returns a foreign text as one short line without control characters.
pub(super) fn printable(text: &str) -> String {
    text.trim().chars().map(|c| if c.is_control() { ' ' } else { c }).take(300).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn entry(digit: char, architecture: &str, variant: &str) -> Value {
        let platform = json!({"os": "linux", "architecture": architecture, "variant": variant});
        json!({"digest": format!("sha256:{}", digit.to_string().repeat(64)), "size": 1, "platform": platform})
    }

    fn parse(document: Value) -> Result<Document, ImageError> {
        Document::parse(document.to_string().as_bytes())
    }

    #[test]
    fn the_baseline_of_this_platform_is_chosen() {
        let host = Platform::architecture_of_host();
        let index = json!({"manifests": [entry('1', "s390x", ""), entry('2', host, "v4"), entry('3', host, "")]});
        assert_eq!(parse(index), Ok(Document::Index(format!("sha256:{}", "3".repeat(64)))));
        let error = parse(json!({"manifests": [entry('1', "s390x", "")]})).unwrap_err().to_string();
        assert!(error.ends_with("the image is for [linux/s390x]"), "{error}");
    }

    #[test]
    fn a_digest_cannot_name_another_file() {
        let error = parse(json!({"config": {"digest": "sha256:../../x", "size": 1}})).unwrap_err();
        assert!(error.to_string().contains("not a SHA-256 digest"), "{error}");
        assert!(Config::parse(br#"{"rootfs": {"diff_ids": ["../x"]}}"#).is_err());
    }

    #[test]
    fn keys_match_in_any_case_and_the_last_spelling_counts() {
        let text = r#"{"Config": {"EntryPoint": ["a"], "cmd": ["b"], "CMD": ["c"], "USER": "app", "workingDir": "/W",
            "volumes": {"/Data": {}}}, "RootFS": {"Diff_IDs": []}, "OS": "windows"}"#;
        let config = Config::parse(text.as_bytes()).unwrap();
        assert!(!config.platform.is_linux());
        let run = config.config.unwrap();
        assert_eq!([run.entrypoint.unwrap(), run.cmd.unwrap()], [["a"], ["c"]]);
        assert_eq!([run.user.unwrap(), run.working_dir.unwrap()], ["app", "/W"]);
        assert!(run.volumes.unwrap().contains_key("/Data"));
    }

    #[test]
    fn null_counts_as_absent() {
        let config =
            Config::parse(br#"{"config": {"Cmd": null, "Volumes": null}, "rootfs": {"diff_ids": null}}"#).unwrap();
        assert!(config.diff_ids().is_empty() && config.config.unwrap().cmd.is_none());
    }
}
