//! Applies Compose files to the objects that 0.1.3 created for them.

use super::super::{Prepared, Recreate, prepare};
use super::*;
use crate::api::{ApiClient, Discovery};
use crate::apply::ApplyOptions;
use crate::data::{Command, Guard};
use crate::errors::{Error, Result};
use crate::host::Host;
use crate::memory::MemoryOutput;
use crate::ports::NodeImages;
use crate::sources::{ComposeOptions, Sources};
use crate::testing::{DIRECTORY, host_with, stub_client, test_response};
use parking_lot::Mutex;
use serde_json::Value;
use std::io::Read;
use std::sync::Arc;
use steersman_domain::ImageReference;
use steersman_domain::compose::{ANONYMOUS_VOLUMES, RESTART, VOLUMES_KEPT};
use steersman_domain::ports::{Image, ImageDetails};

/// The group, kind and plural of each resource that an apply lists.
const RESOURCES: [(&str, &str, &str); 12] = [
    ("", "ConfigMap", "configmaps"),
    ("", "PersistentVolumeClaim", "persistentvolumeclaims"),
    ("", "Pod", "pods"),
    ("", "Secret", "secrets"),
    ("", "Service", "services"),
    ("apps", "Deployment", "deployments"),
    ("apps", "ReplicaSet", "replicasets"),
    ("apps", "StatefulSet", "statefulsets"),
    ("batch", "CronJob", "cronjobs"),
    ("batch", "Job", "jobs"),
    ("networking.k8s.io", "Ingress", "ingresses"),
    ("networking.k8s.io", "NetworkPolicy", "networkpolicies"),
];

/// A node that has every image. They all declare these volumes.
struct Images(&'static [&'static str]);

#[async_trait::async_trait]
impl NodeImages for Images {
    fn is_available(&self) -> bool {
        true
    }

    async fn find(&self, name: &ImageReference) -> Result<Option<Image>> {
        let name = name.to_string().as_str().into();
        Ok(Some(Image { name, id: "sha256:1".into(), digest: "sha256:2".into(), size_bytes: 1, is_loaded: false }))
    }

    async fn details(&self, _: &Image) -> Result<ImageDetails> {
        Ok(serde_json::from_value(json!({"volumes": self.0}))?)
    }

    async fn names(&self) -> Result<Vec<ImageReference>> {
        unreachable!("a dry run prunes nothing")
    }

    async fn pull(&self, _: &ImageReference) -> Result<Image> {
        unreachable!("a dry run pulls nothing")
    }

    async fn add_name(&self, _: &ImageReference, _: &str, _: &ImageReference) -> Result<()> {
        unreachable!("a dry run pins nothing")
    }

    async fn remove(&self, _: &ImageReference) -> Result<bool> {
        unreachable!("a dry run prunes nothing")
    }

    async fn load(&self, _: Box<dyn Read + Send>, _: &ImageReference) -> Result<Image> {
        unreachable!("a dry run builds nothing")
    }

    async fn add_layer(&self, _: &ImageReference, _: Vec<u8>, _: &ImageReference) -> Result<Image> {
        unreachable!("a dry run builds nothing")
    }
}

fn metadata(name: &str, service: &str) -> Value {
    let labels = json!({"app.kubernetes.io/name": service, "steersman.io/project": "shop"});
    json!({"name": name, "namespace": "shop", "uid": name, "labels": labels})
}

fn claim(name: &str) -> Value {
    let metadata = json!({"name": name, "namespace": "shop", "uid": name, "labels": {"steersman.io/project": "shop"}});
    json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": metadata,
        "spec": {"volumeName": format!("pvc-{name}")},
        "status": {"phase": "Bound"},
    })
}

/// Returns a workload with the old defaults, followed by its claims. A mount is a claim or a host path, and its target.
fn old_service(name: &str, image: &str, mounts: &[(&str, &str)]) -> Vec<Value> {
    let mut claims = Vec::new();
    let mut volumes = Vec::new();
    let mut targets = Vec::new();
    for (index, (source, target)) in mounts.iter().enumerate() {
        let volume = format!("volume-{index}");
        targets.push(json!({"name": volume, "mountPath": target}));
        if source.starts_with('/') {
            volumes.push(json!({"name": volume, "hostPath": {"path": source}}));
        } else {
            volumes.push(json!({"name": volume, "persistentVolumeClaim": {"claimName": source}}));
            claims.push(claim(source));
        }
    }
    let metadata = metadata(name, name);
    let template = json!({
        "metadata": {"labels": metadata["labels"], "annotations": {ANONYMOUS_VOLUMES: "true", RESTART: "on-failure"}},
        "spec": {"containers": [{"name": name, "image": image, "volumeMounts": targets}], "volumes": volumes},
    });
    let kind = if mounts.is_empty() { "Deployment" } else { "StatefulSet" };
    let mut objects =
        vec![json!({"apiVersion": "apps/v1", "kind": kind, "metadata": metadata, "spec": {"template": template}})];
    objects.extend(claims);
    objects
}

/// Returns a client that reads these objects, and records the paths that it patches. Its nodes cannot inspect files.
fn client(objects: Vec<Value>, patched: Arc<Mutex<Vec<String>>>) -> ApiClient {
    stub_client(move |method, target| {
        let path = target.split('?').next().expect("a path");
        if method == "PATCH" {
            patched.lock().push(path.to_owned());
            return test_response(200, "{}");
        }
        for (_, kind, plural) in RESOURCES {
            let items: Vec<&Value> = objects.iter().filter(|object| object["kind"] == kind).collect();
            if path.ends_with(&format!("/{plural}")) {
                return test_response(200, &json!({"metadata": {}, "items": items}).to_string());
            }
            for object in items {
                if path.ends_with(&format!("/{plural}/{}", typed::metadata(object).name)) {
                    return test_response(200, &object.to_string());
                }
            }
        }
        test_response(404, "")
    })
}

/// What an apply would do.
struct Outcome {
    compose: Compose,
    notes: String,
    /// The claims that no service would use.
    unused: Vec<String>,
    patched: Vec<String>,
}

impl Outcome {
    fn workload(&self) -> &Value {
        &self.compose.translation.objects.iter().find(|object| object.is_workload()).expect("a workload").manifest
    }

    /// Returns the claims that the first workload mounts.
    fn claims(&self) -> Vec<String> {
        let volumes = self.workload()["spec"]["template"]["spec"]["volumes"].as_array().into_iter().flatten();
        volumes.filter_map(|it| it["persistentVolumeClaim"]["claimName"].as_str()).map(str::to_owned).collect()
    }
}

async fn plan(file: &str, objects: Vec<Value>, images: Images, intent: &ReconcileOptions) -> Result<Outcome> {
    let output = Arc::new(MemoryOutput::default());
    let host = Host { output: output.clone(), ..host_with(&[("compose.yaml", file), ("html/index.html", "")]) };
    let sources = Sources::read(&host, &[DIRECTORY.into()], false, &ComposeOptions::default(), None).expect(file);
    let mut compose = sources.compose.expect("a project");
    compose.options.node = Some("here".to_owned());
    let patched = Arc::new(Mutex::new(Vec::new()));
    let project = Project::of(&client(objects, Arc::clone(&patched)), &compose);
    let mut discovery = Discovery::default();
    for (group, kind, plural) in RESOURCES {
        let resource = json!({"name": plural, "kind": kind, "namespaced": true, "verbs": ["get", "list", "patch"]});
        discovery.add(group, "v1", &json!({"resources": [resource]}));
    }
    let options = ApplyOptions { dry_run: true, ..ApplyOptions::PLAIN };
    let Prepared { existing, before, with_new_files, .. } =
        Box::pin(prepare(&project, &mut compose, &discovery, &images, options, intent)).await?;
    let planned = actions::plan(&existing, &compose, &before, &with_new_files, intent);
    mark_remaining(&project, &compose, &existing, &planned, &before, intent).await;
    let unused = actions::select(&existing, &planned, &[PlannedAction::Unused]);
    let unused = unused.iter().map(|claim| claim.name().to_owned()).collect();
    let patched = patched.lock().clone();
    Ok(Outcome { compose, notes: output.take(), unused, patched })
}

async fn switch(file: &str, objects: Vec<Value>, images: Images) -> Outcome {
    plan(file, objects, images, &ReconcileOptions::default()).await.expect(file)
}

#[tokio::test]
async fn named_and_anonymous_volumes_and_bind_mounts_stay_attached() {
    let file = "services: {web: {image: web, volumes: ['data:/data', /scratch, './html:/html']}}\nvolumes: {data: }";
    let old = old_service("web", "web", &[("data", "/data"), ("web-scratch", "/scratch"), ("/shop/html", "/html")]);
    let switched = switch(file, old, Images(&["/data", "/html/uploads"])).await;
    assert_eq!(switched.claims(), ["data", "web-scratch"]);
    assert!(switched.unused.is_empty() && switched.patched.is_empty());
    assert!(switched.notes.contains("the containers of web will be replaced"), "{}", switched.notes);
    assert_eq!(switched.workload()["metadata"]["annotations"][EDITION], "2");

    let mut current = switched.workload().clone();
    current["metadata"]["uid"] = json!("web");
    let again = switch(file, vec![current, claim("data"), claim("web-scratch")], Images(&["/data"])).await;
    assert!(!again.notes.contains("will be replaced"), "{}", again.notes);
}

#[tokio::test]
async fn a_database_keeps_its_claim_whatever_its_image_declares() {
    for (image, name, target, declared) in [
        ("postgres:17", "db-image-var-lib-postgresql", "/var/lib/postgresql", &["/var/lib/postgresql/data"][..]),
        ("postgres:18", "db-image-var-lib-postgresql", "/var/lib/postgresql", &["/var/lib/postgresql"][..]),
        ("mongo", "db-image-data", "/data", &["/data/configdb", "/data/db"][..]),
        ("redis", "db-image-data", "/data", &[][..]),
    ] {
        let file = format!("services: {{db: {{image: '{image}'}}}}");
        // The second project is down, so only its claim is left.
        for objects in [old_service("db", image, &[(name, target)]), vec![claim(name)]] {
            let switched = switch(&file, objects, Images(declared)).await;
            assert_eq!(switched.claims(), [name], "{image}");
            let container = &switched.workload()["spec"]["template"]["spec"]["containers"][0];
            assert_eq!(container["volumeMounts"][0]["mountPath"], target, "{image}");
            assert!(switched.unused.is_empty(), "{image}");
        }
    }
}

#[tokio::test]
async fn files_in_an_image_volume_without_a_claim_stop_the_switch() {
    let file = "services: {web: {image: web}}";
    let mut objects = old_service("web", "web", &[]);
    assert_eq!(switch(file, objects.clone(), Images(&["/state"])).await.claims(), ["web-image-state"]);

    let message = "the files in its image's VOLUME /state are lost when the pod is replaced";
    let status = json!({
        "phase": "Running",
        "conditions": [{"type": VOLUMES_KEPT, "status": "False", "message": message}],
        "containerStatuses": [{"name": "web", "state": {"running": {}}}],
    });
    objects.push(json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata("web-1", "web"), "status": status}));
    let refused = plan(file, objects, Images(&["/state"]), &ReconcileOptions::default()).await;
    assert!(matches!(refused, Err(Error::DataAtRisk(_))));
}

#[tokio::test]
async fn a_rollback_to_the_old_defaults_does_not_detach_the_claim_of_an_image_volume() {
    let old = old_service("web", "web", &[]);
    let switched = switch("services: {web: {image: web}}", old.clone(), Images(&["/state"])).await;
    let api = client(vec![switched.workload().clone(), claim("web-image-state")], Arc::default());
    let guard = Guard { api: &api, namespace: "shop", command: Command::Rollback, is_waived: false };
    let removed = [crate::manifest::reference(switched.workload())];
    assert!(matches!(guard.check_manifests(&[&old[0]], &removed).await, Err(Error::DataAtRisk(_))));
}

#[tokio::test]
async fn services_that_the_apply_leaves_alone_are_only_annotated() {
    let file = "services: {web: {image: web}, debug: {image: web, profiles: [debug]}}";
    let objects = [old_service("web", "web", &[]), old_service("debug", "web", &[])].concat();
    let switched = switch(file, objects.clone(), Images(&[])).await;
    assert!(switched.notes.contains("the containers of web will"), "{}", switched.notes);
    assert_eq!(switched.patched, ["/apis/apps/v1/namespaces/shop/deployments/debug"]);

    let intent = ReconcileOptions { recreate: Recreate::Missing, ..ReconcileOptions::default() };
    let kept = plan(file, objects, Images(&[]), &intent).await.expect("planned");
    assert!(kept.patched.is_empty() && !kept.notes.contains("will be replaced"), "{}", kept.notes);
}
