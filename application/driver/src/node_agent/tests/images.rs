//! Pulls of images, in virtual time.

mod pull_secrets;

use super::fixture::{AgentFixture, waiting_reason, yield_to_tasks};
use crate::node_agent::images;
use crate::node_agent::{PublishedImage, SimulatedImages, SimulatedLife};
use parking_lot::Mutex;
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use steersman_application::client::{Part, Write};
use steersman_application::image_sharing::{ImageCommand, TRUST_LABEL, TRUSTED};
use steersman_domain::compose::{ANONYMOUS_VOLUMES, HEALTH_CHECK, REQUIRES_VOLUMES, UNLISTED_VOLUME, VOLUMES_KEPT};
use steersman_domain::meta::condition;
use steersman_domain::ports::{
    Image, ImageAudience, ImageError, ImageStore, ProgressFn, PullRequest, RegistryCredential,
};
use steersman_domain::testing::ManualClock;
use steersman_domain::{ImageReference, Kind, Node, Object, Pod, Str};

const POD: &str = r#"{"containers":[{"name":"a","image":"app:1"}]}"#;

/// Returns a pod whose container mounts an image as the volume `v`. Its other volume is unused, and its image missing.
fn with_volume(image: &str, policy: &str) -> String {
    let volumes = json!([
        {"name": "v", "image": {"reference": image, "pullPolicy": policy}},
        {"name": "unused", "image": {"reference": "missing:1"}},
    ]);
    let mounts = json!([{"name": "v", "mountPath": "/all"}, {"name": "v", "mountPath": "/part", "subPath": "part"}]);
    json!({"volumes": volumes, "containers": [{"name": "a", "image": "app:1", "volumeMounts": mounts}]}).to_string()
}

fn fixture() -> (AgentFixture, Arc<SimulatedImages>) {
    let fixture = AgentFixture::new(|_| SimulatedLife::default());
    let images = Arc::new(SimulatedImages::new(fixture.clock.clone()));
    *fixture.runtime.images.lock() = Some(images.clone());
    (fixture, images)
}

fn message(pod: &Pod) -> String {
    let waiting = pod.status.container_statuses.first().and_then(|status| status.state.waiting.as_ref());
    waiting.map(|waiting| waiting.message.to_string()).unwrap_or_default()
}

async fn advance(fixture: &AgentFixture, seconds: u64) {
    for _ in 0..seconds {
        yield_to_tasks().await;
        fixture.advance(Duration::from_secs(1)).await;
    }
}

#[tokio::test]
async fn the_simulated_store_conforms() {
    let images = SimulatedImages::new(Arc::new(ManualClock::default()));
    let present = "app:1".parse().unwrap();
    let missing = "app:2".parse().unwrap();
    images.publish(Clone::clone(&present), PublishedImage::default());
    steersman_domain::testing::images::conformance(&images, &present, &missing).await;

    let stores = [(); 2].map(|()| SimulatedImages::new(Arc::new(ManualClock::default())));
    for store in &stores {
        store.publish(Clone::clone(&present), PublishedImage::default());
    }
    steersman_domain::testing::images::copy_conformance(&stores[0], &stores[1], &present).await;
}

/// Adds the node `first`, and returns its images.
fn add_peer(fixture: &AgentFixture, trust: &str) -> Arc<SimulatedImages> {
    let images = Arc::new(SimulatedImages::new(fixture.clock.clone()));
    let mut node = Node::default();
    node.metadata.name = "first".into();
    node.metadata.labels.insert(TRUST_LABEL, trust.into());
    *fixture.api.peer.lock() = Some((node, images.clone()));
    images
}

async fn image_id(images: &SimulatedImages, name: &ImageReference) -> Str {
    images.find(name).await.unwrap().unwrap().id
}

#[tokio::test]
async fn each_load_on_a_trusted_node_reaches_new_pods_without_a_registry() {
    let (fixture, images) = fixture();
    let first = add_peer(&fixture, TRUSTED);
    let name: ImageReference = "app".parse().unwrap();
    let mut ids = Vec::new();
    for pod in ["old", "new"] {
        advance(&fixture, 1).await;
        first.load(&name);
        fixture.create_pod(pod, r#"{"containers":[{"name":"a","image":"app"}]}"#);
        fixture.until(pod, Pod::is_ready).await;
        ids.push(image_id(&images, &name).await);
        assert_eq!(ids.last(), Some(&image_id(&first, &name).await));
    }
    assert_ne!(ids[0], ids[1]);
    assert_eq!(images.pulls(), 0);
}

#[tokio::test]
async fn a_load_replaces_a_pulled_image_only_for_a_rollout() {
    let (fixture, images) = fixture();
    let first = add_peer(&fixture, TRUSTED);
    let name: ImageReference = "app:1".parse().unwrap();
    images.publish(name.clone(), PublishedImage::default());
    let pulled = images.pull(&PullRequest::new(name.clone()), &|_| {}).await.unwrap().id;
    first.load(&name);
    fixture.create_pod("plain", POD);
    fixture.until("plain", Pod::is_ready).await;
    assert_eq!(image_id(&images, &name).await, pulled);

    let mut restarted = super::fixture::pod("restarted", POD);
    restarted.metadata.annotations.insert("kubectl.kubernetes.io/restartedAt", "now".into());
    fixture.create(Object::Pod(Arc::new(restarted)));
    fixture.until("restarted", Pod::is_ready).await;
    assert_eq!(image_id(&images, &name).await, image_id(&first, &name).await);
}

#[tokio::test]
async fn the_load_of_an_agent_counts_only_if_the_registry_lacks_the_image() {
    let (fixture, images) = fixture();
    let first = add_peer(&fixture, "");
    images.publish("app:1".parse().unwrap(), PublishedImage::default());
    for (pod, image, is_loaded) in [("published", "app:1", false), ("unpublished", "app:2", true)] {
        let name: ImageReference = image.parse().unwrap();
        first.load(&name);
        fixture.create_pod(pod, &POD.replace("app:1", image));
        fixture.until(pod, Pod::is_ready).await;
        assert_eq!(images.find(&name).await.unwrap().unwrap().is_loaded, is_loaded, "{image}");
    }
}

#[tokio::test]
async fn a_failed_copy_names_its_node_and_is_repeated() {
    let (fixture, _) = fixture();
    add_peer(&fixture, TRUSTED).load(&"app:1".parse().unwrap());
    fixture.api.loses_blobs.store(true, Ordering::Relaxed);
    fixture.create_pod("p", POD);
    fixture.until("p", |p| message(p).ends_with("cannot copy it from node first: the link is lost")).await;
    fixture.api.loses_blobs.store(false, Ordering::Relaxed);
    advance(&fixture, 6).await;
    fixture.until("p", |p| waiting_reason(p, "a") == "ImagePullBackOff").await;
    advance(&fixture, 6).await;
    fixture.until("p", Pod::is_ready).await;
}

#[tokio::test]
async fn a_node_sends_only_the_blobs_of_an_image_that_the_pod_may_use() {
    let images = SimulatedImages::new(Arc::new(ManualClock::default()));
    let credential = RegistryCredential { username: "a".into(), password: "b".into() };
    let mut request = PullRequest::new("private:1".parse().unwrap());
    request.credentials.push(credential.clone());
    request.secrets.insert(credential.clone(), "shop/s".into());
    let published = PublishedImage { credential: Some(credential), ..PublishedImage::default() };
    images.publish(request.reference.clone(), published);
    let digest = images.pull(&request, &|_| {}).await.unwrap().id;
    images.load(&"public:1".parse().unwrap());
    for (image, secret, is_sent) in
        [("private:1", "shop/s", true), ("private:1", "other/s", false), ("public:1", "other/s", false)]
    {
        let command = ImageCommand::Send { image: image.into(), secrets: vec![secret.into()], digest: digest.clone() };
        assert_eq!(images::supply::open(&images, command).await.is_ok(), is_sent, "{image} {secret}");
    }
}

#[tokio::test]
async fn failed_pulls_back_off_until_the_image_is_loaded() {
    let (fixture, images) = fixture();
    fixture.create_pod("p", POD);
    let pod = fixture.until("p", |p| waiting_reason(p, "a") == "ErrImagePull").await;
    assert_eq!(message(&pod), "failed to pull image \"docker.io/library/app:1\": manifest unknown");
    advance(&fixture, 80).await;
    fixture.until("p", |p| waiting_reason(p, "a") == "ImagePullBackOff").await;
    assert_eq!(images.pulls(), 4, "after 0, 10, 30 and 70 seconds");
    images.load(&"app:1".parse().unwrap());
    advance(&fixture, 6).await;
    let pod = fixture.until("p", |p| p.is_ready()).await;
    assert!(pod.status.container_statuses[0].image_id.0.starts_with("docker.io/library/app@sha256:"));
    assert_eq!((images.pulls(), pod.status.container_statuses[0].restart_count.0), (4, 0));
}

#[tokio::test]
async fn the_policy_decides_whether_a_present_image_is_pulled() {
    let (fixture, images) = fixture();
    for (index, (image, policy, pulls)) in [
        ("app:1", "", 1),
        ("app:1", "", 1),
        ("app:1", "Always", 2),
        ("app:1", "Never", 2),
        ("app", "", 3),
        ("app", "", 4),
    ]
    .into_iter()
    .enumerate()
    {
        images.publish(image.parse().unwrap(), PublishedImage::default());
        let name = format!("p{index}");
        fixture.create_pod(
            &name,
            &json!({"containers": [{"name": "a", "image": image, "imagePullPolicy": policy}]}).to_string(),
        );
        fixture.until(&name, |p| p.is_ready()).await;
        assert_eq!(images.pulls(), pulls, "{image} {policy}");
        fixture.delete_pod(&name, Some(0));
        fixture.until_gone(&name).await;
    }
}

#[tokio::test]
async fn a_slow_pull_reports_its_progress_and_does_not_delay_a_deletion() {
    let (fixture, images) = fixture();
    images.publish("app:1".parse().unwrap(), PublishedImage { pull_seconds: 100, ..PublishedImage::default() });
    fixture.create_pod("p", POD);
    advance(&fixture, 3).await;
    fixture.until("p", |p| message(p) == "pulling image \"app:1\": 20.0 of 1000.0 MB").await;
    fixture.delete_pod("p", Some(30));
    fixture.until_gone("p").await;
}

#[tokio::test]
async fn a_pod_stays_ready_for_a_moment_while_its_new_image_starts() {
    let (fixture, images) = fixture();
    images.publish("app:1".parse().unwrap(), PublishedImage::default());
    images.publish("app:2".parse().unwrap(), PublishedImage { pull_seconds: 100, ..PublishedImage::default() });
    fixture.create_pod("p", POD);
    let mut pod = Pod::clone(&*fixture.until("p", |p| p.is_ready()).await);
    pod.spec = super::fixture::pod("p", &POD.replace("app:1", "app:2")).spec;
    fixture.api.apply(Write::Update(Object::Pod(Arc::new(pod)), Part::Main));
    fixture.advance(Duration::from_millis(400)).await;
    assert_eq!(images.pulls(), 2);
    assert!(fixture.api.pod("p").unwrap().is_ready());
    fixture.advance(Duration::from_millis(100)).await;
    let pod = fixture.until("p", |p| !p.is_ready()).await;
    assert_eq!(pod.status.container_statuses[0].last_state.terminated.as_ref().unwrap().reason, "Replaced");
}

fn create_pod_with_health_check(fixture: &AgentFixture, name: &str, spec: &str) {
    let mut pod = super::fixture::pod(name, spec);
    pod.metadata.annotations.insert(HEALTH_CHECK, "{}".into());
    fixture.create(Object::Pod(Arc::new(pod)));
}

#[tokio::test]
async fn a_container_that_does_not_listen_is_first_checked_after_a_period() {
    let (fixture, images) = fixture();
    fixture.runtime.closed_ports.lock().push(5432);
    let container = json!({"name": "a", "image": "app:1", "readinessProbe": {"exec": {"command": ["check"]}}});
    let spec = json!({"containers": [container]}).to_string();
    for (name, port) in [("initializing", 5432), ("listening", 6379)] {
        images.publish(name.parse().unwrap(), PublishedImage { ports: vec![port], ..PublishedImage::default() });
        create_pod_with_health_check(&fixture, name, &spec.replace("app:1", name));
    }
    fixture.until("listening", Pod::is_ready).await;
    advance(&fixture, 9).await;
    assert!(!fixture.api.pod("initializing").unwrap().is_ready());
    advance(&fixture, 2).await;
    fixture.until("initializing", Pod::is_ready).await;
}

#[tokio::test]
async fn one_open_port_is_enough_for_a_pod_with_the_checks_of_docker() {
    let (fixture, images) = fixture();
    images.publish("app:1".parse().unwrap(), PublishedImage::default());
    fixture.runtime.closed_ports.lock().push(9229);
    let ports = json!([{"containerPort": 9229}, {"containerPort": 80}]);
    let spec = json!({"containers": [{"name": "a", "image": "app:1", "ports": ports}]}).to_string();
    fixture.create_pod("plain", &spec);
    create_pod_with_health_check(&fixture, "composed", &spec);
    fixture.until("composed", Pod::is_ready).await;
    advance(&fixture, 1).await;
    assert!(!fixture.api.pod("plain").unwrap().is_ready());
}

#[tokio::test]
async fn the_health_check_of_an_image_is_tried_early_for_pods_that_ask() {
    let life = SimulatedLife { ports_open_after: Duration::from_secs(4), ..SimulatedLife::default() };
    let fixture = AgentFixture::new(move |_| life);
    let images = Arc::new(SimulatedImages::new(fixture.clock.clone()));
    *fixture.runtime.images.lock() = Some(images.clone());
    let health_check = serde_json::from_value(json!({"exec": {"command": ["check"]}, "periodSeconds": 30})).unwrap();
    images.publish("app:1".parse().unwrap(), PublishedImage { health_check, ..PublishedImage::default() });
    images.publish("plain:1".parse().unwrap(), PublishedImage::default());
    for (name, image) in [("checked", "app:1"), ("plain", "plain:1")] {
        create_pod_with_health_check(&fixture, name, &POD.replace("app:1", image));
    }
    fixture.create_pod("unasked", POD);
    fixture.until("plain", |p| p.is_ready()).await;
    fixture.until("unasked", |p| p.is_ready()).await;
    advance(&fixture, 3).await;
    assert!(!fixture.api.pod("checked").unwrap().is_ready());
    advance(&fixture, 3).await;
    fixture.until("checked", |p| p.is_ready()).await;
}

#[tokio::test]
async fn a_pod_that_relies_on_the_volumes_of_its_image_gets_a_warning() {
    let (fixture, images) = fixture();
    let volumes = ["/data", "/database", "/data/logs/"].map(Str::from).to_vec();
    images.publish("app:1".parse().unwrap(), PublishedImage { volumes, ..PublishedImage::default() });
    let cause = "files that container a writes to its image's VOLUME /database are lost when its pod is replaced";
    let container = json!({"name": "a", "image": "app:1", "volumeMounts": [{"name": "v", "mountPath": "/data"}]});
    for (name, asks, policy, expected) in
        [("plain", "false", "Always", None), ("job", "true", "Never", None), ("service", "true", "Always", Some(cause))]
    {
        let volume = json!({"name": "v", "emptyDir": {}});
        let spec = json!({"restartPolicy": policy, "volumes": [volume], "containers": [container]});
        let mut pod = super::fixture::pod(name, &spec.to_string());
        pod.metadata.annotations.insert(ANONYMOUS_VOLUMES, asks.into());
        fixture.create(Object::Pod(Arc::new(pod)));
        let pod = fixture.until(name, Pod::is_ready).await;
        let unkept = condition(&pod.status.conditions, VOLUMES_KEPT);
        assert_eq!(unkept.map(|unkept| unkept.message.as_str()), expected, "{name}");
    }
    advance(&fixture, 5).await;
    let mut events = fixture.api.events();
    events.retain(|event| event.reason == UNLISTED_VOLUME);
    assert!(events.len() == 1 && events[0].message.starts_with(cause), "{events:?}");
}

#[tokio::test]
async fn a_pod_that_requires_volumes_starts_only_if_its_data_has_a_mount() {
    let (fixture, images) = fixture();
    let volumes = ["/tmp", "/app/node_modules", "/data"].map(Str::from).to_vec();
    images.publish("app:1".parse().unwrap(), PublishedImage { volumes, ..PublishedImage::default() });
    for path in ["data", "logs"] {
        let mount = json!({"name": "v", "mountPath": format!("/{path}")});
        let container = json!({"name": "a", "image": "app:1", "volumeMounts": [mount]});
        let spec = json!({"volumes": [{"name": "v", "emptyDir": {}}], "containers": [container]});
        let mut pod = super::fixture::pod(path, &spec.to_string());
        pod.metadata.annotations.insert(ANONYMOUS_VOLUMES, "true".into());
        pod.metadata.annotations.insert(REQUIRES_VOLUMES, "true".into());
        fixture.create(Object::Pod(Arc::new(pod)));
    }
    fixture.until("data", Pod::is_ready).await;
    let is_refused = |pod: &Pod| {
        let waiting = pod.status.container_statuses.first().and_then(|status| status.state.waiting.as_ref());
        waiting.is_some_and(|it| it.reason == "CreateContainerConfigError" && it.message.contains("VOLUME /data,"))
    };
    fixture.until("logs", is_refused).await;
}

#[tokio::test]
async fn a_wrapped_runtime_receives_the_security_settings_of_a_container() {
    let (fixture, images) = fixture();
    images.load(&"app:1".parse().unwrap());
    let profile = json!({"type": "Localhost", "localhostProfile": "strict.json"});
    let context = json!({"allowPrivilegeEscalation": false, "seccompProfile": profile});
    let spec = json!({"containers": [{"name": "a", "image": "app:1", "securityContext": context}]});
    fixture.create_pod("p", &spec.to_string());
    fixture.until("p", Pod::is_ready).await;
    let started = fixture.runtime.starts.lock().remove(0);
    assert!(started.no_new_privileges);
    assert!(started.restrictions.seccomp.is_some());
    assert!(started.resolved_image.is_some());
}

#[tokio::test]
async fn the_image_of_a_volume_is_pulled_by_its_own_policy() {
    let (fixture, images) = fixture();
    images.load(&"app:1".parse().unwrap());
    let cases = [("data:1", "", 1), ("data:1", "", 1), ("data:1", "Always", 2), ("data", "", 3), ("data", "", 4)];
    for (index, (image, policy, pulls)) in cases.into_iter().enumerate() {
        images.publish(image.parse().unwrap(), PublishedImage::default());
        let name = format!("p{index}");
        fixture.create_pod(&name, &with_volume(image, policy));
        fixture.until(&name, Pod::is_ready).await;
        assert_eq!(images.pulls(), pulls, "{image} {policy}");
        fixture.delete_pod(&name, Some(0));
        fixture.until_gone(&name).await;
    }
    let spec = fixture.runtime.starts.lock().remove(0);
    let volumes: Vec<_> = spec.image_volumes.iter().map(|(name, image)| format!("{name}={}", image.name)).collect();
    assert_eq!(volumes, ["v=docker.io/library/data:1"]);
    assert_eq!(spec.mounts.iter().map(|mount| mount.read_only).collect::<Vec<_>>(), [true, true]);
}

#[tokio::test]
async fn a_container_waits_for_the_image_of_its_volume() {
    let (fixture, images) = fixture();
    images.load(&"app:1".parse().unwrap());
    for (name, image, policy, reason, expected) in [
        ("absent", "data:1", "", "ErrImagePull", "failed to pull image \"docker.io/library/data:1\""),
        ("never", "data:1", "Never", "ErrImageNeverPull", "Container image \"docker.io/library/data:1\" is not"),
        ("invalid", "Data:1", "", "InvalidImageName", "volume \"v\": "),
    ] {
        fixture.create_pod(name, &with_volume(image, policy));
        let pod = fixture.until(name, |p| waiting_reason(p, "a") == reason).await;
        assert!(message(&pod).starts_with(expected), "{}", message(&pod));
    }
    assert!(fixture.runtime.starts.lock().is_empty());
    images.load(&"data:1".parse().unwrap());
    advance(&fixture, 6).await;
    fixture.until("absent", Pod::is_ready).await;
    fixture.until("never", Pod::is_ready).await;
}

#[tokio::test]
async fn a_runtime_without_images_refuses_them_as_volumes() {
    let fixture = AgentFixture::new(|_| SimulatedLife::default());
    fixture.create_pod("p", &with_volume("data:1", ""));
    fixture.until("p", |p| message(p).contains("only the runtime container mounts volumes of the type image")).await;
    assert!(fixture.runtime.starts.lock().is_empty());
}

/// A store that records its lookups.
struct Watched {
    images: Arc<SimulatedImages>,
    lookups: Mutex<Vec<String>>,
}

#[async_trait::async_trait]
impl ImageStore for Watched {
    async fn find(&self, reference: &ImageReference) -> Result<Option<Image>, ImageError> {
        self.lookups.lock().push(reference.to_string());
        self.images.find(reference).await
    }

    async fn pull(&self, request: &PullRequest, progress: &ProgressFn<'_>) -> Result<Image, ImageError> {
        self.images.pull(request, progress).await
    }

    async fn list(&self) -> Result<Vec<Image>, ImageError> {
        self.images.list().await
    }

    async fn remove(&self, reference: &ImageReference) -> Result<bool, ImageError> {
        self.images.remove(reference).await
    }

    async fn collect_garbage(&self) -> Result<Vec<Image>, ImageError> {
        self.images.collect_garbage().await
    }
}

#[tokio::test]
async fn the_images_of_a_pod_are_used_every_minute() {
    let (fixture, images) = fixture();
    images.publish("app:1".parse().unwrap(), PublishedImage::default());
    images.publish("data:1".parse().unwrap(), PublishedImage::default());
    let watched = Arc::new(Watched { images, lookups: Mutex::default() });
    *fixture.runtime.images.lock() = Some(watched.clone());
    fixture.create_pod("web", &with_volume("data:1", ""));
    advance(&fixture, 30).await;
    fixture.until("web", Pod::is_ready).await;
    watched.lookups.lock().clear();
    advance(&fixture, 120).await;
    let sent = ["default.sent.invalid/docker.io/library/app:1", "default.sent.invalid/docker.io/library/data:1"];
    let plain = ["docker.io/library/app:1", "docker.io/library/data:1"];
    assert_eq!(*watched.lookups.lock(), [sent, plain].concat().repeat(2));
}
