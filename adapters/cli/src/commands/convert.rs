//! `steer convert`: prints the manifests that `steer apply` makes of a Compose project. It needs no cluster.

use crate::compose_flags::ComposeFlags;
use crate::{host, out};
use anyhow::bail;
use clap::Args;
use serde::{Serialize, Serializer};
use serde_json::Value;
use std::path::PathBuf;
use steersman_compose::Object;
use steersman_projects::sources::{Sources, compose_files};

/// The keys that come first in a mapping, as people write manifests. The others follow in the order of the alphabet.
const FIRST_KEYS: [&str; 15] = [
    "apiVersion",
    "kind",
    "metadata",
    "name",
    "namespace",
    "labels",
    "type",
    "replicas",
    "selector",
    "podSelector",
    "containers",
    "image",
    "imagePullPolicy",
    "command",
    "args",
];

/// The arguments of `convert`.
#[derive(Debug, Args)]
pub struct Convert {
    /// Compose file or its directory, or `-` for standard input. Later files override earlier ones
    #[arg(short, long = "filename", value_name = "FILE|DIR|-", default_value = ".")]
    files: Vec<PathBuf>,
    /// Existing namespace to put the objects in. Default: a new namespace named after the project
    #[arg(short, long, value_name = "NAME")]
    namespace: Option<String>,
    #[command(flatten)]
    compose: ComposeFlags,
}

/// Runs `convert`.
///
/// # Errors
/// When the sources are no Compose project, or it cannot be translated.
pub fn run(convert: &Convert) -> anyhow::Result<()> {
    for source in &convert.files {
        if source.is_dir() && compose_files(host::local(), source).is_empty() {
            bail!("{} has no compose.yaml or docker-compose.yml: specify the Compose file with -f", source.display());
        }
    }
    let sources =
        Sources::read(host::local(), &convert.files, false, &convert.compose.options(), convert.namespace.as_deref())?;
    if let Some(manifest) = sources.manifests.first() {
        bail!("{} is already a manifest: specify only Compose files", manifest.origin);
    }
    let Some(compose) = sources.compose else { bail!("specify a Compose file with -f") };
    for (name, service) in &compose.project.services {
        if service.build.is_some() {
            let place = service.keys.of("build");
            let image = steersman_compose::image_name(&compose.project, name);
            out::eprintln(format!(
                "note: {place}: manifests cannot build images: push or load the image {image} yourself"
            ));
        }
    }
    if let Some(place) = &compose.translation.host_path {
        out::eprintln(format!(
            "note: {place}: the manifests use paths or devices on this machine. In a multi-node cluster, add a \
             nodeSelector to the pods that use them"
        ));
    }
    compose.note_devices();
    out::print(manifests(&compose.translation.objects)?)
}

/// Returns the objects as YAML documents, each below a comment with its origin.
fn manifests(objects: &[Object]) -> anyhow::Result<String> {
    let mut documents = Vec::new();
    for object in objects {
        documents.push(format!("# {}\n{}", object.place, out::yaml(&Ordered(&object.manifest))?));
    }
    Ok(documents.join("---\n"))
}

/// A value whose mappings begin with their [`FIRST_KEYS`].
struct Ordered<'a>(&'a Value);

impl Serialize for Ordered<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Value::Object(fields) => {
                let mut fields: Vec<(&String, &Value)> = fields.iter().collect();
                fields.sort_by_key(|(key, _)| rank(key));
                serializer.collect_map(fields.into_iter().map(|(key, value)| (key, Ordered(value))))
            }
            Value::Array(items) => serializer.collect_seq(items.iter().map(Ordered)),
            scalar => scalar.serialize(serializer),
        }
    }
}

fn rank(key: &str) -> usize {
    FIRST_KEYS.iter().position(|first| *first == key).unwrap_or(FIRST_KEYS.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manifests_are_in_a_readable_order_and_keep_their_values() {
        let dir = tempfile::tempdir().expect("a folder");
        let text = r#"services:
  web:
    image: web:1
    restart: "no"
    command: [sh, -c, "echo one\n  echo 'two' # three\n"]
    environment: {A: "yes", B: "010", C: "1e3", D: "", E: "null", F: "\e[31m", G: " x: y "}
"#;
        std::fs::write(dir.path().join("compose.yaml"), text).expect("written");
        let sources = Sources::read(
            host::local(),
            &[dir.path().to_owned()],
            false,
            &ComposeFlags::default().options(),
            Some("shop"),
        );
        let objects = sources.expect("valid").compose.expect("a project").translation.objects;

        let printed = manifests(&objects).expect("printed");
        assert!(
            printed.starts_with("# compose.yaml:2\napiVersion: v1\nkind: Service\nmetadata:\n  name: web\n"),
            "{printed}"
        );
        assert!(printed.find("image:") < printed.find("args:") && !printed.contains('\x1b'), "{printed}");
        let read = steersman_kubernetes::yaml_documents(&printed).expect("YAML");
        assert_eq!(read, objects.into_iter().map(|object| object.manifest).collect::<Vec<_>>());
    }
}
