//! Tells an image that a builder has built from one that it has pulled.

use super::Builder;
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::process::Command;
use std::time::Duration;
use steersman_projects::ports::LocalBuild;

/// How long a builder may take to describe an image. After that, the image counts as missing.
const INSPECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The relevant parts of `docker image inspect`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DockerImage {
    id: String,
    /// The registries that have the image. With the containerd store, a build has an entry too.
    repo_digests: Option<Vec<String>>,
    /// Only recent versions with that store report it.
    identity: Option<DockerIdentity>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DockerIdentity {
    build: Option<Vec<IgnoredAny>>,
}

#[derive(Deserialize)]
struct Manifest {
    layers: Vec<Layer>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Layer {
    media_type: String,
}

/// Returns the output of a command, if it succeeds in time.
pub(super) async fn inspect(command: Command) -> Option<String> {
    let mut command = tokio::process::Command::from(command);
    let output = tokio::time::timeout(INSPECT_TIMEOUT, command.kill_on_drop(true).output()).await.ok()?.ok()?;
    String::from_utf8(output.stdout).ok().filter(|_| output.status.success())
}

impl Builder {
    pub(super) async fn docker_build(&self, name: &str) -> LocalBuild {
        let mut command = self.command();
        command.args(["image", "inspect", name]);
        let images = inspect(command).await.and_then(|json| serde_json::from_str::<[DockerImage; 1]>(&json).ok());
        images.map_or(LocalBuild::None, |[image]| image.origin(name))
    }

    /// Examines an image with a registry in its name. Podman shares buildah's store, but does not show manifests.
    pub(super) async fn buildah_build(&self, name: &str, id: String) -> LocalBuild {
        let mut command = if self.name == "buildah" { self.command() } else { Command::new("buildah") };
        command.args(["inspect", "--type=image", "--format={{.Manifest}}", id.trim_start_matches("sha256:")]);
        match inspect(command).await.and_then(|json| serde_json::from_str::<Manifest>(&json).ok()) {
            Some(manifest) if manifest.is_local() => LocalBuild::Found(id),
            Some(_) => LocalBuild::None,
            None => {
                // Every build of podman has this label, so an image without it was pulled.
                let mut command = self.command();
                command.args(["image", "inspect", "--format={{.Labels}}", name]);
                let labels = inspect(command).await.unwrap_or_default();
                if labels.contains("io.buildah.version") { LocalBuild::Unknown } else { LocalBuild::None }
            }
        }
    }
}

impl DockerImage {
    fn origin(self, name: &str) -> LocalBuild {
        let digests = self.repo_digests.unwrap_or_default();
        // The containerd store uses the manifest's digest as the ID.
        let is_in_containerd = digests.iter().any(|digest| digest.ends_with(&self.id));
        let is_built = match self.identity {
            _ if digests.is_empty() || name.starts_with("localhost/") => true,
            Some(identity) => identity.build.is_some_and(|builds| !builds.is_empty()),
            None if is_in_containerd => return LocalBuild::Unknown,
            None => false,
        };
        if is_built && steersman_domain::is_digest(&self.id) { LocalBuild::Found(self.id) } else { LocalBuild::None }
    }
}

impl Manifest {
    /// Buildah compresses layers when it pushes them, and a pulled image keeps the registry's manifest.
    fn is_local(&self) -> bool {
        self.layers.iter().any(|layer| layer.media_type.rsplit('.').next() == Some("tar"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn docker_admits_when_it_cannot_tell() {
        let id = format!("sha256:{}", "a".repeat(64));
        let own = format!("shop@{id}");
        let other = format!("shop@sha256:{}", "b".repeat(64));
        for (name, digests, identity, expected) in [
            ("shop", json!([]), Value::Null, LocalBuild::Found(id.clone())),
            ("shop", json!([other]), Value::Null, LocalBuild::None),
            ("shop", json!([own]), Value::Null, LocalBuild::Unknown),
            ("localhost/shop", json!([own]), Value::Null, LocalBuild::Found(id.clone())),
            ("shop", json!([own]), json!({"Build": [{}]}), LocalBuild::Found(id.clone())),
            ("shop", json!([own]), json!({"Pull": [{}]}), LocalBuild::None),
        ] {
            let image = json!({"Id": id, "RepoDigests": digests, "Identity": identity});
            assert_eq!(DockerImage::deserialize(&image).unwrap().origin(name), expected, "{name} {image}");
        }
    }

    #[test]
    fn an_uncompressed_layer_marks_a_build_of_buildah() {
        for (media_type, expected) in [
            ("application/vnd.oci.image.layer.v1.tar", true),
            ("application/vnd.docker.image.rootfs.diff.tar", true),
            ("application/vnd.oci.image.layer.v1.tar+gzip", false),
            ("application/vnd.docker.image.rootfs.diff.tar.gzip", false),
        ] {
            let manifest = Manifest { layers: vec![Layer { media_type: media_type.to_owned() }] };
            assert_eq!(manifest.is_local(), expected, "{media_type}");
        }
    }
}
