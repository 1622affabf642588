//! The image store against registries that misbehave, and images that do.

mod bad_days;
mod confined;
mod kept_logs;
mod layers;
mod servers;
mod space;

use crate::has;
use crate::image::{Image, Layer, digest, gzip, zstd};
use crate::registry::{Registry, Request, Response};
use serde_json::json;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};
use steersman::{ImageSettings, LocalImages};
use steersman_domain::ports::{ImageError, ImageStore as _, PullProgress, PullRequest, RegistryCredential};
use steersman_tests::disk::Disk;
use steersman_tests::process::write_script;
use steersman_tests::steer::binary;
use tar::EntryType;

/// `ada:secret`
const BASIC: &str = "Basic YWRhOnNlY3JldA==";

pub(crate) fn open(dir: &Path, change: impl FnOnce(&mut ImageSettings)) -> LocalImages {
    let mut settings = ImageSettings::default();
    (settings.docker_config, settings.collection_threshold) = (Some(dir.join("config.json")), 100);
    change(&mut settings);
    LocalImages::open(dir, settings, vec![binary().into(), "__shim".into()]).unwrap()
}

struct Fixture {
    registry: Registry,
    store: LocalImages,
    dir: tempfile::TempDir,
    image: Image,
    name: String,
}

fn is_layer(request: &Request, image: &Image) -> bool {
    image.blobs.iter().any(|blob| request.path.contains(&digest(blob)))
}

impl Fixture {
    fn new() -> Self {
        Self::with(|_| {})
    }

    fn with(change: impl FnOnce(&mut ImageSettings)) -> Self {
        let registry = Registry::start();
        let dir = tempfile::tempdir().unwrap();
        let image = Image::default().with(Layer::new().file("data", vec![7; 300_000]));
        Fixture { name: registry.push("team/app:1", &image), store: open(dir.path(), change), registry, dir, image }
    }

    async fn pull(&self, name: &str, accounts: &[(&str, &str)]) -> Result<(), ImageError> {
        let mut request = PullRequest::new(name.parse().unwrap());
        let account = |(username, password): &(&str, &str)| RegistryCredential {
            username: (*username).into(),
            password: (*password).into(),
        };
        request.credentials = accounts.iter().map(account).collect();
        self.store.pull(&request, &|_| {}).await.map(drop)
    }

    /// Returns both outputs of `steer image pull`.
    fn pull_by_command(&self, name: &str, environment: &[(&'static str, OsString)]) -> String {
        let mut command = std::process::Command::new(binary());
        command.args(["image", "pull", name, "--data-dir"]).arg(self.dir.path());
        command.env_clear().env("DOCKER_CONFIG", self.dir.path()).envs(environment.iter().cloned());
        let output = command.output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }

    /// Returns the error of a pull, which must leave no image and no unpacked layer.
    async fn failure(&self, name: &str) -> String {
        let error = self.pull(name, &[]).await.unwrap_err();
        assert_eq!((self.store.list().await.unwrap(), self.entries("layers")), (vec![], vec![]), "{error}");
        assert!(!self.entries("partial").iter().any(|path| path.is_dir()), "{error}");
        error.to_string()
    }

    fn entries(&self, part: &str) -> Vec<PathBuf> {
        std::fs::read_dir(self.store.directory().join(part)).unwrap().map(|entry| entry.unwrap().path()).collect()
    }

    fn filter_layers(&self, filter: impl Fn(Response) -> Response + Send + Sync + 'static) {
        let image = self.image.clone();
        self.registry
            .filter(move |request, response| if is_layer(request, &image) { filter(response) } else { response });
    }

    fn layer_ranges(&self) -> Vec<String> {
        let requests = self.registry.take_requests().into_iter().filter(|request| is_layer(request, &self.image));
        requests.map(|request| request.header("range").to_owned()).collect()
    }
}

#[tokio::test]
async fn the_store_conforms() {
    let f = Fixture::new();
    let present = f.name.parse().unwrap();
    let missing = format!("{}0", f.name).parse().unwrap();
    steersman_domain::testing::images::conformance(&f.store, &present, &missing).await;

    let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let stores = directories.each_ref().map(|directory| open(directory.path(), |_| {}));
    steersman_domain::testing::images::copy_conformance(&stores[0], &stores[1], &present).await;
}

#[tokio::test]
async fn a_layer_is_fetched_and_unpacked_once() {
    let f = Fixture::new();
    let larger =
        f.image.clone().with_packed(Layer::new().file("g", "1"), gzip).with_packed(Layer::new().file("z", "2"), zstd);
    let larger = f.registry.push("team/larger:1", &larger);
    let pulls = [&f.name, &larger, &f.name, &larger].map(|name| f.pull(name, &[]));
    futures_util::future::try_join_all(pulls).await.unwrap();
    assert_eq!((f.layer_ranges().len(), f.entries("layers").len()), (1, 3));

    f.pull(&larger, &[]).await.unwrap();
    let methods: Vec<String> = f.registry.take_requests().into_iter().map(|request| request.method).collect();
    assert_eq!(methods, ["HEAD"], "an unchanged tag costs no download");
    f.store.remove(&larger.parse().unwrap()).await.unwrap();
    assert_eq!(f.entries("layers").len(), 1, "the layer of the other image stays");
}

#[tokio::test]
async fn a_tag_follows_the_registry_and_a_digest_is_verified() {
    let f = Fixture::new();
    let by_digest = format!("{}@{}", f.name, digest(&f.image.manifest()));
    let changed = f.image.clone().running(json!({"Cmd": ["new"]})).manifest();
    f.registry.filter(move |_, _| Response::ok(&changed[..]));
    has(&f.failure(&by_digest).await, "sent content with the digest");
    f.registry.filter(|_, response| response);
    f.pull(&by_digest, &[]).await.unwrap();

    for image in [f.image.clone(), f.image.clone().running(json!({"Cmd": ["new"]}))] {
        f.pull(&f.registry.push("team/app:1", &image), &[]).await.unwrap();
        assert_eq!(f.store.find(&f.name.parse().unwrap()).await.unwrap().unwrap().id, digest(&image.config()));
    }
}

#[tokio::test]
async fn an_interrupted_download_continues() {
    let f = Fixture::new();
    f.filter_layers(|response| Response { cut_at: Some(if response.status == 200 { 100_000 } else { 0 }), ..response });
    has(&f.failure(&f.name).await, "is truncated after 100000 of 301568 bytes");
    f.filter_layers(|response| Response { cut_at: Some(150_000), ..response });
    f.layer_ranges();
    let last = Mutex::new(PullProgress::default());
    f.store.pull(&PullRequest::new(f.name.parse().unwrap()), &|now| *last.lock().unwrap() = now).await.unwrap();
    assert_eq!(f.layer_ranges(), ["bytes=100000-", "bytes=250000-"]);
    assert_eq!(*last.lock().unwrap(), PullProgress { done_bytes: 301_568, total_bytes: 301_568 });
}

#[tokio::test]
async fn a_download_starts_over_if_it_cannot_continue() {
    for is_part_damaged in [false, true] {
        let f = Fixture::new();
        f.filter_layers(move |mut response| {
            response.body[999] ^= u8::from(is_part_damaged);
            Response { cut_at: Some(if response.status == 200 { 1000 } else { 0 }), ..response }
        });
        f.failure(&f.name).await;
        let whole = f.image.blobs[0].clone();
        f.filter_layers(move |response| if is_part_damaged { response } else { Response::ok(&whole[..]) });
        f.pull(&f.name, &[]).await.unwrap();
    }
}

#[tokio::test]
async fn failures_have_the_reason_of_the_registry_and_the_next_pull_succeeds() {
    type Fault = fn(Response) -> Response;
    let f = Fixture::with(|settings| settings.layer_timeout = Duration::from_secs(2));
    let cases: [(Fault, &str); 7] = [
        (|_| Response::error(404, "blob unknown\u{1b}[2J"), "404 Not Found: blob unknown [2J"),
        (|_| Response::error(401, "account locked"), "401 Unauthorized: account locked (check the name; a private"),
        (|_| Response::error(429, "pull rate limit").header("retry-after: 900"), "pull rate limit (retry after 900 s)"),
        (|_| Response { status: 502, ..Response::ok("<html>") }, "502 Bad Gateway"),
        (|response| Response::ok(vec![1; response.body.len()]), "sent content with the digest"),
        (|response| Response::ok([response.body, vec![0; 1 << 20]].concat()), "sent content with the digest"),
        (|response| Response { cut_at: Some(0), hangs: true, ..response }, "no response within 2s"),
    ];
    for (fault, expected) in cases {
        f.filter_layers(fault);
        has(&f.failure(&f.name).await, expected);
    }
    let throttled = AtomicUsize::new(0);
    f.filter_layers(move |response| match throttled.fetch_add(1, Ordering::Relaxed) {
        0 => Response::error(429, "wait").header("retry-after: 0"),
        _ => response,
    });
    f.pull(&f.name, &[]).await.unwrap();
}

#[tokio::test]
async fn a_cache_may_take_longer_to_start_sending_a_layer_than_to_send_a_manifest() {
    let timeout = Duration::from_secs(3);
    let f = Fixture::with(|settings| settings.timeout = timeout);
    f.filter_layers(move |response| {
        std::thread::sleep(timeout + Duration::from_millis(500));
        response
    });
    f.pull(&f.name, &[]).await.unwrap();
}

#[tokio::test]
async fn unusable_images_are_named_as_such() {
    let f = Fixture::new();
    let with = |kind, path: &str, content: &str| {
        Image::default().with(Layer::new().entry(kind, path, 0o644, 0, content.as_bytes()))
    };
    let cut = |tar: &[u8]| tar[..2000].to_vec();
    let cut_gzip = |tar: &[u8]| gzip(tar)[..100].to_vec();
    let large = || Layer::new().file("data", vec![7; 300_000]);
    for (image, expected) in [
        (with(EntryType::Regular, "a/../../escaped", ""), "could escape the image"),
        (with(EntryType::Link, "shadow", "../../etc/shadow"), "could escape the image"),
        (with(EntryType::Link, "shadow", "/etc/passwd"), "No such file"),
        (with(EntryType::new(b'M'), "part", ""), "unsupported type 'M'"),
        (with(EntryType::Regular, "a/.wh...", ""), "has no valid file name"),
        (Image::default().with(Layer::new().file(&"a".repeat(2 << 20), "")), "exceed 1 MiB"),
        (Image::default().with_packed(large(), cut), "the archive ends in the middle of this entry"),
        (Image::default().with_packed(large(), cut_gzip), "invalid layer"),
        (Image { diff_ids: vec![digest(b"other")], ..f.image.clone() }, "but the image expects"),
        (Image { diff_ids: vec![], ..f.image.clone() }, "the manifest lists 1 layers"),
    ] {
        has(&f.failure(&f.registry.push("bad:1", &image)).await, expected);
    }
    let foreign = json!({"manifests": [{"digest": digest(b""), "size": 0, "platform": {"os": "windows", "architecture": "amd64"}}]});
    f.registry.filter(move |_, _| Response::ok(foreign.to_string()));
    has(&f.failure(&f.name).await, "the image is for [windows/amd64]");
}

#[tokio::test]
async fn a_link_cannot_lead_a_write_to_the_host() {
    let f = Fixture::new();
    let host = tempfile::tempdir().unwrap();
    let outside = host.path().to_str().unwrap();
    let layer = Layer::new().directory(&outside[1..], 0o755, 0).link("out", outside).file("out/file", "x");
    f.pull(&f.registry.push("links:1", &Image::default().with(layer)), &[]).await.unwrap();
    assert_eq!(std::fs::read_dir(outside).unwrap().count(), 0);
    assert!(f.entries("layers")[0].join("fs").join(&outside[1..]).join("file").exists());
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_full_disk_fails_the_pull_until_there_is_room() {
    let disk = Disk::new(100);
    let mut f = Fixture::new();
    f.store = open(&disk.path(), |_| {});
    let bomb = Image::default().with_packed(Layer::new().file("zeros", vec![0; 40 << 20]), gzip);
    has(&f.failure(&f.registry.push("bomb:1", &bomb)).await, "no space left on the image disk");

    let filler = disk.path().join("filler");
    let path = filler.clone();
    f.filter_layers(move |response| {
        let _full = std::fs::File::create(&path).and_then(|mut file| std::io::copy(&mut std::io::repeat(1), &mut file));
        response
    });
    has(&f.failure(&f.name).await.to_lowercase(), "no space left");
    f.filter_layers(|response| response);
    std::fs::remove_file(filler).unwrap();
    f.pull(&f.name, &[]).await.unwrap();
    // The flush in the background keeps the disk busy.
    steersman_tests::wait::until(
        crate::TIMEOUT,
        "the flush",
        || f.entries("layers")[0].join("flushed").exists(),
        String::new,
    );
}

#[tokio::test]
async fn accounts_are_tried_in_order() {
    let f = Fixture::new();
    f.registry.filter(|request, response| match request.header("authorization") {
        BASIC => response,
        _ => Response::error(401, "authentication required").header("www-authenticate: Basic realm=\"r\""),
    });
    assert!(matches!(f.pull(&f.name, &[("ada", "old")]).await, Err(ImageError::Denied(text)) if !text.contains("old")));
    f.pull(&f.name, &[("ada", "old"), ("ada", "secret")]).await.unwrap();
    let config = json!({"auths": {f.registry.host(): {"auth": BASIC.strip_prefix("Basic ")}}});
    std::fs::write(f.dir.path().join("config.json"), config.to_string()).unwrap();
    f.pull(&f.name, &[]).await.unwrap();
}

#[tokio::test]
async fn a_private_image_admits_each_secret_that_the_registry_accepts() {
    let f = Fixture::new();
    f.registry.filter(|request, response| match request.header("authorization") {
        BASIC => response,
        _ => Response::error(401, "authentication required").header("www-authenticate: Basic realm=\"r\""),
    });
    for (secret, password, is_accepted) in
        [("a/key", "secret", true), ("b/key", "old", false), ("c/key", "secret", true)]
    {
        f.registry.take_requests();
        let account = RegistryCredential { username: "ada".into(), password: password.into() };
        let mut request = PullRequest::new(f.name.parse().unwrap());
        request.secrets.insert(account.clone(), secret.into());
        request.credentials.push(account);
        assert_eq!(f.store.pull(&request, &|_| {}).await.is_ok(), is_accepted, "{secret}");
    }
    assert!(!f.registry.take_requests().iter().any(|request| is_layer(request, &f.image)));
    let origin = f.store.describe(&f.name.parse().unwrap()).await.unwrap().unwrap().origin;
    assert_eq!(["a/key", "b/key", "c/key"].map(|secret| origin.admits(&[secret.into()])), [true, false, true]);
}

#[tokio::test]
async fn tokens_are_fetched_and_stay_with_the_registry() {
    let f = Fixture::new();
    let storage = Registry::start();
    storage.push("team/app:1", &f.image);
    let challenge = format!("www-authenticate: Bearer realm=\"http://{}/token\",service=\"r\"", f.registry.host());
    let location = format!("location: http://{}", storage.host());
    f.registry.filter(move |request, response| match (request.path.as_str(), request.header("authorization")) {
        ("/token?scope=repository%3Ateam%2Fapp%3Apull&service=r", BASIC) => Response::ok(r#"{"token": "t"}"#),
        ("/token", _) if request.body.ends_with("refresh_token=long") => Response::ok(r#"{"access_token": "t"}"#),
        (path, _) if path.starts_with("/token") => Response::ok(r#"{"token": "anonymous"}"#),
        (path, "Bearer t") if path.contains("/blobs/") => {
            Response { status: 307, ..Response::ok("") }.header(format!("{location}{path}"))
        }
        (_, "Bearer t") => response,
        _ => Response::error(401, "insufficient scope").header(&challenge),
    });
    has(&f.failure(&f.name).await, "insufficient scope");
    f.pull(&f.name, &[("ada", "secret")]).await.unwrap();
    f.pull(&f.name, &[("<token>", "long")]).await.unwrap();
    let authorizations: Vec<_> =
        storage.take_requests().iter().map(|request| request.header("authorization").to_owned()).collect();
    assert_eq!(authorizations, ["", ""]);
}

#[tokio::test]
async fn a_registry_that_is_redirected_to_gets_its_own_token_and_no_account() {
    let f = Fixture::new();
    let front = Registry::start();
    let location = format!("location: http://{}", f.registry.host());
    front.filter(move |request, _| {
        Response { status: 307, ..Response::ok("") }.header(format!("{location}{}", request.path))
    });
    let challenge = format!("www-authenticate: Bearer realm=\"http://{}/token\"", f.registry.host());
    f.registry.filter(move |request, response| match request.header("authorization") {
        _ if request.path.starts_with("/token") => Response::ok(r#"{"token": "t"}"#),
        "Bearer t" => response,
        _ => Response::error(401, "").header(&challenge),
    });
    f.pull(&format!("{}/team/app:1", front.host()), &[("ada", "secret")]).await.unwrap();
    assert!(f.registry.take_requests().iter().all(|request| request.header("authorization") != BASIC));
}

#[test]
fn the_credential_helper_of_docker_is_called() {
    let f = Fixture::new();
    f.registry.filter(|request, response| match request.header("authorization") {
        BASIC => response,
        _ => Response::error(401, "").header("www-authenticate: Basic"),
    });
    let dir = f.dir.path();
    std::fs::write(dir.join("config.json"), r#"{"auths": {}, "credsStore": "vault"}"#).unwrap();
    let pull = || f.pull_by_command(&f.name, &[("PATH", dir.into())]);
    has(&pull(), "the host's registry credentials are unusable: docker-credential-vault");
    let script = format!(
        r#"read -r host; [ "$1 $host" = "get {}" ] && echo '{{"Username": "ada", "Secret": "secret"}}'"#,
        f.registry.host()
    );
    write_script(&dir.join("docker-credential-vault"), &format!("#!/bin/sh\n{script}\n"));
    has(&pull(), &format!("pulled {}", f.name));
}

#[tokio::test]
async fn a_mirror_comes_first_and_gets_no_account() {
    let mirror = Registry::start();
    let f = Fixture::with(|settings| settings.mirrors = vec![format!("*=http://{}", mirror.host()).parse().unwrap()]);
    mirror.filter(|_, _| Response::error(401, "").header("www-authenticate: Basic"));
    f.pull(&f.name, &[("ada", "secret")]).await.unwrap();
    assert!(mirror.take_requests().iter().all(|request| request.header("authorization").is_empty()));

    mirror.filter(|_, response| response);
    mirror.push("team/mirrored:1", &f.image);
    f.registry.take_requests();
    f.pull(&f.name.replace("app", "mirrored"), &[]).await.unwrap();
    assert!(f.registry.take_requests().is_empty());
    has(&mirror.take_requests()[0].path, &format!("?ns={}", f.registry.host()));
}

#[tokio::test]
async fn a_private_authority_must_be_named() {
    let mut f = Fixture::new();
    let issued = {
        // As from `openssl req -x509`.
        let mut parameters = rcgen::CertificateParams::new(["localhost".to_owned()]).unwrap();
        parameters.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let signing_key = rcgen::KeyPair::generate().unwrap();
        rcgen::CertifiedKey { cert: parameters.self_signed(&signing_key).unwrap(), signing_key }
    };
    let tls = rustls::ServerConfig::builder_with_provider(steersman_network::tls::provider());
    let tls = tls.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let key = issued.signing_key.serialize_der().try_into().unwrap();
    let registry =
        Registry::start_with(Some(Arc::new(tls.with_single_cert(vec![issued.cert.der().clone()], key).unwrap())));
    let name = registry.push("app:1", &f.image);
    has(&f.failure(&name).await, "--registry-ca");
    let file = f.dir.path().join("ca.crt");
    std::fs::write(&file, format!("\u{feff}{}", issued.cert.pem().replace('\n', "\r\n"))).unwrap();
    f.store = open(f.dir.path(), |settings| settings.ca_files = vec![file]);
    f.pull(&name, &[]).await.unwrap();
}

#[tokio::test]
async fn a_layer_that_may_have_been_lost_in_a_crash_is_unpacked_again() {
    let f = Fixture::new();
    f.store.load(&f.image.docker_archive(&["app:1"])[..], None).unwrap();
    let layer = f.entries("layers").remove(0);
    let name = "app:1".parse().unwrap();
    let crash = || {
        std::fs::write(layer.join("boot"), "an earlier boot").unwrap();
        std::fs::write(layer.join("fs/data"), "").unwrap();
        let _absent = std::fs::remove_file(layer.join("flushed"));
    };
    crash();
    assert!(f.store.find(&name).await.unwrap().is_some());
    assert_eq!(std::fs::read(layer.join("fs/data")).unwrap().len(), 300_000);
    crash();
    std::fs::write(f.store.directory().join("blobs").join(&f.image.diff_ids[0][7..]), "").unwrap();
    assert_eq!(f.store.find(&name).await, Ok(None));
    f.pull(&f.name, &[]).await.unwrap();
    assert!(f.store.find(&name).await.unwrap().is_some());
}

#[tokio::test]
async fn a_nearly_full_disk_loses_the_images_that_are_unused_and_can_be_pulled() {
    let f = Fixture::with(|settings| settings.collection_threshold = 0);
    let image = |text: &str| Image::default().with(Layer::new().file("name", text));
    for name in ["old", "running", "recent"] {
        f.pull(&f.registry.push(&format!("{name}:1"), &image(name)), &[]).await.unwrap();
    }
    f.store.load(&image("loaded").docker_archive(&["loaded:1"])[..], None).unwrap();
    for record in f.entries("names") {
        std::fs::File::open(record).unwrap().set_modified(SystemTime::now() - Duration::from_secs(600)).unwrap();
    }
    f.store.find(&format!("{}/recent:1", f.registry.host()).parse().unwrap()).await.unwrap();
    let held =
        std::fs::File::open(f.store.directory().join("layers").join(&image("running").diff_ids[0][7..]).join("fs"))
            .unwrap();
    held.lock_shared().unwrap();
    let removed: Vec<String> =
        f.store.collect_garbage().await.unwrap().iter().map(|image| image.name.to_string()).collect();
    assert_eq!((removed, f.entries("layers").len()), (vec![format!("{}/old:1", f.registry.host())], 3));
}
