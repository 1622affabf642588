//! Edits to a deployed project never take a service's data away.
//!
//! Simulated volumes have no files, so a marker is the persistent volume and subpath that a running pod had at a path
//! when it first got there.

use super::{InProcess, life, release};
use crate::fixture::{Setup, TestEnv, check};
use crate::generated_changes::random;
use bytes::Bytes;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::{PersistentVolumeClaim, Pod};
use steersman_http::{ApiService, ServiceConfig};
use steersman_projects::api::{ApiRequest, StatusError};
use steersman_projects::memory::{MemoryOutput, MemoryWorkspace};
use steersman_projects::ports::{ByteStream, NoImageStore, Transport};
use steersman_projects::releases::RollbackOptions;
use steersman_projects::{ApiClient, DeployOptions, Error, History, Host, deploy, rollback, typed};

const SEEDS: u64 = 4;
const EDITS: usize = 15;
/// The images, with the volume that each declares.
const IMAGES: [(&str, Option<&str>); 4] =
    [("store:1", Some("/state")), ("store:2", Some("/state")), ("queue:1", Some("/spool")), ("plain:1", None)];

/// Stands in for the image store and the file inspection that simulated nodes lack.
struct WithImages(InProcess);

#[async_trait::async_trait]
impl Transport for WithImages {
    fn server(&self) -> &str {
        self.0.server()
    }

    async fn send(&self, request: &ApiRequest) -> Result<Bytes, Error> {
        if request.path.contains("/inspections/") {
            return Err(StatusError::parse(http::StatusCode::NOT_FOUND, b"").into());
        }
        if !request.path.ends_with("/images/lookup") {
            return self.0.send(request).await;
        }
        let asked = IMAGES.iter().filter(|(name, _)| request.target().contains(&name.replace(':', "%3A")));
        let volumes: Vec<&str> = asked.filter_map(|(_, volume)| *volume).collect();
        let image = json!({"name": "", "id": "", "digest": "", "size_bytes": 0, "is_loaded": true});
        Ok(json!({"Ok": {"image": image, "details": {"volumes": volumes}}}).to_string().into())
    }

    async fn stream(&self, request: &ApiRequest) -> Result<ByteStream, Error> {
        self.0.stream(request).await
    }
}

fn client(env: &TestEnv, folder: &str, file: &str, text: &str) -> ApiClient {
    let workspace = Arc::new(MemoryWorkspace::new(format!("/work/{folder}")).with_file(file, text));
    let output = Arc::new(MemoryOutput::default());
    let service = ApiService::builder(env.api.clone(), ServiceConfig::default()).build();
    ApiClient::new(
        Arc::new(WithImages(InProcess(service))),
        "default",
        Host { clock: env.cluster.clock(), workspace, output },
    )
}

async fn quick_deploy(api: &ApiClient, allow_volume_change: bool) -> Result<(), Error> {
    let options = DeployOptions { observe: Duration::ZERO, allow_volume_change, ..DeployOptions::default() };
    Box::pin(deploy(api, &NoImageStore, &options, pending())).await
}

#[derive(Clone, Debug)]
enum Source {
    Named { key: String, subpath: Option<String> },
    Anonymous,
    Tmpfs,
}

#[derive(Clone, Debug)]
struct Service {
    /// Identifies the application when its service is renamed.
    id: usize,
    name: String,
    image: &'static str,
    mounts: BTreeMap<String, Source>,
}

#[derive(Clone, Debug)]
struct Files {
    folder: String,
    name: Option<String>,
    services: Vec<Service>,
    /// The `name` of a volume, by its key.
    volume_names: BTreeMap<String, String>,
    setting: String,
    is_broken: bool,
}

impl Files {
    fn new() -> Self {
        let named = |key: &str| Source::Named { key: key.to_owned(), subpath: None };
        let service = |id: usize, image, mounts: Vec<(&str, Source)>| {
            let mounts = mounts.into_iter().map(|(path, source)| (path.to_owned(), source)).collect();
            Service { id, name: format!("s{id}"), image, mounts }
        };
        let services = vec![
            service(0, "plain:1", vec![("/db", named("data")), ("/uploads", named("uploads"))]),
            service(1, "store:1", Vec::new()),
            service(2, "plain:1", vec![("/uploads", named("uploads")), ("/cache", Source::Anonymous)]),
            service(3, "queue:1", vec![("/logs", named("logs"))]),
        ];
        let setting = "first".to_owned();
        Files {
            folder: "shop".to_owned(),
            name: None,
            services,
            volume_names: BTreeMap::new(),
            setting,
            is_broken: false,
        }
    }

    fn namespace(&self) -> &str {
        self.name.as_ref().unwrap_or(&self.folder)
    }

    fn text(&self) -> String {
        let mut file = json!({"services": {}, "volumes": {}});
        for service in &self.services {
            let mut mounts = Vec::new();
            for (target, source) in &service.mounts {
                mounts.push(match source {
                    Source::Named { key, subpath } => {
                        file["volumes"][key] =
                            self.volume_names.get(key).map_or(json!({}), |name| json!({"name": name}));
                        let options = subpath.as_ref().map_or(json!({}), |subpath| json!({"subpath": subpath}));
                        json!({"type": "volume", "source": key, "target": target, "volume": options})
                    }
                    Source::Anonymous => json!(target),
                    Source::Tmpfs => json!({"type": "tmpfs", "target": target}),
                });
            }
            let environment = json!({"SETTING": self.setting});
            file["services"][&service.name] =
                json!({"image": service.image, "volumes": mounts, "environment": environment});
        }
        if let Some(name) = &self.name {
            file["name"] = json!(name);
        }
        file.to_string().replace(']', if self.is_broken { "" } else { "]" })
    }

    /// Makes a random edit. `fresh` is a name that nothing has had yet. Returns whether the edit is known to be safe.
    fn edit(&mut self, state: &mut u64, fresh: &str) -> bool {
        let index = random(state, self.services.len());
        let service = &mut self.services[index];
        let path = service.mounts.keys().nth(random(state, service.mounts.len().max(1))).cloned();
        let new_volume = Source::Named { key: fresh.to_owned(), subpath: None };
        match (random(state, 14), path) {
            (0 | 1, _) => service.name = fresh.to_owned(),
            (2, _) => service.image = IMAGES[random(state, IMAGES.len())].0,
            (3, _) => self.folder = fresh.to_owned(),
            (4, _) => self.is_broken = true,
            (5, _) => self.setting = "${UNSET}".to_owned(),
            (6, Some(path)) => {
                let replacements = [new_volume, Source::Anonymous, Source::Tmpfs];
                service.mounts.insert(path, replacements[random(state, 3)].clone());
            }
            (7, Some(path)) => drop(service.mounts.remove(&path)),
            (8, Some(path)) => {
                let source = service.mounts.remove(&path);
                service.mounts.extend(source.map(|source| (format!("/{fresh}"), source)));
            }
            (9, Some(path)) => {
                if let Some(Source::Named { subpath, .. }) = service.mounts.get_mut(&path) {
                    *subpath = Some(fresh.to_owned());
                }
            }
            (kind, path) => {
                match (kind, path.and_then(|path| service.mounts.get(&path).cloned())) {
                    (10, Some(Source::Named { key, .. })) => self.rename_volume(&key, fresh),
                    (11, _) => drop(service.mounts.insert(format!("/{fresh}"), new_volume)),
                    (12, _) if self.services.len() > 2 => drop(self.services.remove(index)),
                    (13, _) => {
                        self.name = Some(self.namespace().to_owned());
                        self.folder = fresh.to_owned();
                    }
                    _ => self.setting = fresh.to_owned(),
                }
                return true;
            }
        }
        false
    }

    /// Renames a volume's key, and adds the `name` that a refusal would suggest.
    fn rename_volume(&mut self, old: &str, new: &str) {
        let name = self.volume_names.remove(old).unwrap_or_else(|| old.to_owned());
        self.volume_names.insert(new.to_owned(), name);
        for source in self.services.iter_mut().flat_map(|service| service.mounts.values_mut()) {
            if let Source::Named { key, .. } = source
                && key == old
            {
                new.clone_into(key);
            }
        }
    }
}

async fn list(api: &ApiClient, path: &str) -> Vec<Value> {
    api.list(&ApiRequest::get(path)).await.expect("listed")
}

/// Returns the persistent volume and subpath at each path of a service's pod.
async fn mounted(api: &ApiClient, namespace: &str, service: &str) -> BTreeMap<String, String> {
    let claims = list(api, &format!("/api/v1/namespaces/{namespace}/persistentvolumeclaims")).await;
    let claims = Vec::from_iter(claims.iter().map(typed::resource::<PersistentVolumeClaim>));
    let pods = list(api, &format!("/api/v1/namespaces/{namespace}/pods")).await;
    let mut pods = pods.iter().map(typed::resource::<Pod>);
    let pod = pods.find(|pod| pod.is_active() && pod.spec.containers[0].name == service).expect("the service runs");
    let mut found = BTreeMap::new();
    for mount in &pod.spec.containers[0].volume_mounts {
        let Some((_, name)) = pod.claims().find(|(volume, _)| volume.name == mount.name) else { continue };
        let claim = claims.iter().find(|claim| claim.metadata.name == name).expect("the claim exists");
        assert_eq!(claim.status.phase, "Bound", "{name}");
        found.insert(mount.mount_path.to_string(), format!("{}/{}", claim.spec.volume_name, mount.sub_path));
    }
    found
}

/// Returns everything that a refused deploy must leave alone.
async fn objects(api: &ApiClient) -> Vec<Value> {
    let mut found = Vec::new();
    let core = ["namespaces", "persistentvolumeclaims", "services"].map(|kind| format!("/api/v1/{kind}"));
    for path in core.into_iter().chain(["deployments", "statefulsets"].map(|kind| format!("/apis/apps/v1/{kind}"))) {
        for object in list(api, &path).await {
            found.push(json!([object["metadata"]["uid"], object["metadata"]["annotations"], object["spec"]]));
        }
    }
    found
}

#[test]
#[cfg_attr(not(optimised), ignore = "slow")]
fn after_any_edit_every_marker_is_in_place_or_nothing_has_changed() {
    let mut refusals = 0;
    for seed in 0..SEEDS {
        let scenario = async |env: &mut TestEnv| {
            let mut state = seed;
            let mut deployed = Files::new();
            let mut markers: BTreeMap<usize, BTreeMap<String, String>> = BTreeMap::new();
            for step in 0..=EDITS {
                let mut files = deployed.clone();
                let is_safe = step == 0 || files.edit(&mut state, &format!("n{step}"));
                let context = format!("seed {seed}, step {step}:\n{}\n{}", deployed.text(), files.text());
                let api = client(env, &files.folder, "compose.yaml", &files.text());
                let before = objects(&api).await;
                if let Err(error) = quick_deploy(&api, false).await {
                    assert!(!is_safe, "{context}\n{error:#}");
                    assert_eq!(objects(&api).await, before, "{context}\n{error:#}");
                    refusals += usize::from(matches!(error.root(), Error::DataAtRisk(_)));
                    continue;
                }
                for service in &files.services {
                    let now = mounted(&api, files.namespace(), &service.name).await;
                    let declared = IMAGES.iter().filter(|(name, _)| *name == service.image).filter_map(|(_, it)| *it);
                    declared.for_each(|path| assert!(now.contains_key(path), "{path} is temporary: {context}"));
                    for (path, marker) in markers.insert(service.id, now.clone()).unwrap_or_default() {
                        assert_eq!(now.get(&path), Some(&marker), "{} lost {path}: {context}", service.name);
                    }
                }
                deployed = files;
            }
        };
        check(Setup { life, seed, nodes: 1, ..Setup::default() }, scenario, |_| {});
    }
    assert!(refusals >= EDITS, "only {refusals} edits put data at risk");
}

fn database(volume: &str, options: &str) -> String {
    format!("services: {{db: {{image: 'plain:1', volumes: ['{volume}:/d']}}}}\nvolumes: {{{volume}: {options}}}")
}

async fn refusal(result: impl Future<Output = Result<(), Error>>) -> String {
    let error = result.await.expect_err("data is at risk");
    let Error::DataAtRisk(refusal) = error.root() else { panic!("not a refusal: {error:#}") };
    refusal.to_string()
}

/// Removes the database and keeps its volume, as `steer compose down` does.
async fn take_down(env: &TestEnv, api: &ApiClient, namespace: &str) {
    let path = format!("/apis/apps/v1/namespaces/{namespace}/statefulsets/db");
    api.json(ApiRequest::delete(path, &json!({}))).await.expect("deleted");
    env.wait_until_idle().await;
}

#[test]
fn a_volume_changes_only_with_the_flag_even_after_a_down_or_in_a_rollback() {
    let scenario = async |env: &mut TestEnv| {
        let old = client(env, "shop", "compose.yaml", &database("data", "{}"));
        let new = client(env, "shop", "compose.yaml", &database("pgdata", "{}"));
        release(&old).await.expect("released");
        let marker = mounted(&old, "shop", "db").await;
        take_down(env, &old, "shop").await;
        let message = refusal(release(&new)).await;
        assert!(message.contains("`pgdata: {name: data}`") && message.ends_with("--allow-volume-change"), "{message}");

        quick_deploy(&new, true).await.expect("released");
        assert_ne!(mounted(&new, "shop", "db").await, marker);
        take_down(env, &new, "shop").await;
        release(&new).await.expect("the change is accepted once");

        let history = History { api: &new, namespace: "shop", project: "shop" };
        let mut options = RollbackOptions { number: Some(1), ..RollbackOptions::default() };
        assert!(refusal(rollback(history, &options, pending())).await.contains("db keeps /d in the volume pgdata"));
        options.allow_volume_change = true;
        rollback(history, &options, pending()).await.expect("rolled back");
        assert_eq!(mounted(&new, "shop", "db").await, marker);
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}

#[test]
fn a_named_volume_follows_its_renamed_folder_once_nothing_uses_it() {
    let scenario = async |env: &mut TestEnv| {
        let file = database("data", "{name: pgdata}");
        let old = client(env, "shop", "compose.yaml", &file);
        let new = client(env, "store", "compose.yaml", &file);
        release(&old).await.expect("released");
        let marker = mounted(&old, "shop", "db").await;
        assert!(refusal(release(&new)).await.contains("in use by db in the project shop"));
        take_down(env, &old, "shop").await;

        let staging = DeployOptions { namespace: Some("default".to_owned()), ..DeployOptions::default() };
        Box::pin(deploy(&new, &NoImageStore, &staging, pending())).await.expect("released");
        assert_ne!(mounted(&new, "default", "db").await, marker, "a chosen namespace has its own volumes");

        release(&new).await.expect("released");
        assert_eq!(mounted(&new, "store", "db").await, marker);

        quick_deploy(&old, true).await.expect("released with a separate volume");
        release(&old).await.expect("separate volumes stay as they are");
        assert_ne!(mounted(&old, "shop", "db").await, marker);
        assert_eq!(mounted(&new, "store", "db").await, marker);
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}

#[test]
fn a_release_of_manifests_keeps_its_claims_attached() {
    let scenario = async |env: &mut TestEnv| {
        let manifest = |name: &str| {
            let labels = json!({"app": name});
            let container =
                json!({"name": "db", "image": "plain:1", "volumeMounts": [{"name": "data", "mountPath": "/d"}]});
            let claim = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
            let spec = json!({
                "selector": {"matchLabels": labels},
                "template": {"metadata": {"labels": labels}, "spec": {"containers": [container]}},
                "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}],
            });
            json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": name}, "spec": spec})
        };
        let folder =
            |name: &str| client(env, "k8s", "all.yaml", &format!("{}\n---\n{}", manifest("fixed"), manifest(name)));
        release(&folder("db")).await.expect("released");
        assert!(refusal(release(&folder("store"))).await.contains("{claimName: data-db-0}"));
        quick_deploy(&folder("store"), true).await.expect("released");
    };
    check(Setup { life, ..Setup::default() }, scenario, |_| {});
}
