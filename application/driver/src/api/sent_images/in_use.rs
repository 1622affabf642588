//! The images that the objects of a namespace refer to.

use crate::api::Api;
use serde::Deserialize;
use std::collections::BTreeSet;
use steersman_application::client::{ApiError, Client as _, Selection};
use steersman_application::releases::{RELEASE, Release};
use steersman_domain::compose::{ImagePin, pinned_name};
use steersman_domain::ports::Scope;
use steersman_domain::{ImageReference, Kind, Map, Str};

/// The kinds that are pods, or from which pods may be made later.
const KINDS: [Kind; 8] = [
    Kind::Pod,
    Kind::ReplicaSet,
    Kind::Deployment,
    Kind::StatefulSet,
    Kind::DaemonSet,
    Kind::ControllerRevision,
    Kind::Job,
    Kind::CronJob,
];

/// Returns the names of the images that a namespace needs: as its pods and releases write them, and with their pins. Sent
/// images and the pins of local builds are removed unless they are among these.
pub(super) async fn images_in_use(api: &Api, namespace: &str) -> Result<BTreeSet<ImageReference>, ApiError> {
    let mut names = BTreeSet::new();
    for kind in KINDS {
        let selection = Selection { scope: Scope::namespaced(kind, namespace), ..Selection::default() };
        for stored in api.list(&selection).await?.items {
            // Only the data of a ControllerRevision can have another shape, and is then no template.
            if let Ok(object) = serde_json::from_slice::<PodSource>(&stored.json()) {
                object.add_images(namespace, &mut names);
            }
        }
    }
    let releases = Selection { scope: Scope::around(&RELEASE.key(namespace, "")), ..Selection::default() };
    for stored in api.list(&releases).await?.items {
        for image in Release::of(&stored.object).spec.images {
            let Ok(name) = image.name.parse::<ImageReference>() else { continue };
            names.extend(pinned_name(&name, namespace, &image.id));
            names.insert(name);
        }
    }
    Ok(names)
}

/// A pod, a template, or an object that has one.
#[derive(Default, Deserialize)]
#[serde(default)]
struct PodSource {
    metadata: Metadata,
    spec: Spec,
    /// In a ControllerRevision.
    data: Option<Box<PodSource>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Metadata {
    annotations: Map<Str>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Spec {
    template: Option<Box<PodSource>>,
    job_template: Option<Box<PodSource>>,
    containers: Option<Vec<Container>>,
    init_containers: Option<Vec<Container>>,
    ephemeral_containers: Option<Vec<Container>>,
    volumes: Option<Vec<Volume>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Container {
    image: Str,
}

#[derive(Deserialize)]
struct Volume {
    image: Option<ImageVolume>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ImageVolume {
    reference: Str,
}

impl PodSource {
    fn add_images(&self, namespace: &str, names: &mut BTreeSet<ImageReference>) {
        let spec = &self.spec;
        for inner in [&self.data, &spec.template, &spec.job_template].into_iter().flatten() {
            inner.add_images(namespace, names);
        }
        if let Some(first) = spec.containers.iter().flatten().next() {
            names.extend(ImagePin::parse(namespace, &self.metadata.annotations, &first.image).map(|pin| pin.name));
        }
        let containers = [&spec.containers, &spec.init_containers, &spec.ephemeral_containers];
        let of_containers = containers.into_iter().flatten().flatten().map(|container| &container.image);
        let of_volumes = spec.volumes.iter().flatten().filter_map(|volume| Some(&volume.image.as_ref()?.reference));
        names.extend(of_containers.chain(of_volumes).filter_map(|name| name.parse::<ImageReference>().ok()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use steersman_domain::compose::IMAGE_ID;

    #[test]
    fn images_are_found_in_pods_templates_and_revisions() {
        let pod = json!({
            "metadata": {"annotations": {IMAGE_ID: format!("sha256:{}", "a".repeat(64))}},
            "spec": {
                "containers": [{"image": "web"}],
                "initContainers": [{"image": "init"}],
                "volumes": [{"emptyDir": {}}, {"image": {"reference": "model"}}],
            },
        });
        let workload = json!({"spec": {"template": pod}});
        let pin = format!("web:latest_shop_{}", "a".repeat(32));
        let expected = BTreeSet::from(["web", "init", "model", &pin].map(|name| name.parse().unwrap()));
        for object in [&pod, &workload, &json!({"data": workload}), &json!({"spec": {"jobTemplate": workload}})] {
            let mut names = BTreeSet::new();
            serde_json::from_str::<PodSource>(&object.to_string()).unwrap().add_images("shop", &mut names);
            assert_eq!(names, expected, "{object}");
        }
    }
}
