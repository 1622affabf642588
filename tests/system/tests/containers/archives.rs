//! `steer image`, and pods of loaded images.

use crate::catalog::busybox;
use crate::image::{Layer, gzip, zstd};
use crate::registry::{Registry, Response};
use crate::{apply, cluster, has, pod, shell, start, wait_until_ready, waiting_message};
use serde_json::json;
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};
use steersman::Cluster;
use steersman::domain::{Pod, PodPhase};
use steersman_tests::steer::binary;

/// Runs `steer image`, and returns its output or its error.
fn image(data: &Path, args: &[&str], input: &[u8]) -> Result<String, String> {
    let mut command = Command::new(binary());
    command.arg("image").args(args).arg("--data-dir").arg(data).env_clear().current_dir(data);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let _refused_early = child.stdin.take().unwrap().write_all(input);
    let output = child.wait_with_output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

#[test]
fn images_move_between_hosts_in_archives() {
    let first = tempfile::tempdir().unwrap();
    let second = tempfile::tempdir().unwrap();
    let first = first.path();
    let second = second.path();
    let layer = || Layer::new().file("a", "1");
    let small =
        crate::image::Image::default().with(layer()).with_packed(Layer::new().file("b", "2"), gzip).with(layer());
    let archive = small.docker_archive(&["myapp:dev", "example.com/team/app:2"]);
    let both = "loaded docker.io/library/myapp:dev\nloaded example.com/team/app:2\n";
    for packed in [archive.clone(), gzip(&archive), zstd(&archive)] {
        assert_eq!(image(first, &["load"], &packed).as_deref(), Ok(both));
    }
    let saved = second.join("saved.tar");
    let saved = saved.to_str().unwrap();
    image(first, &["save", "docker.io/library/myapp:dev", "example.com/team/app:2", "-o", saved], b"").unwrap();
    assert_eq!(image(second, &["load", saved], b"").as_deref(), Ok(both));
    assert_eq!(image(second, &["list"], b""), image(first, &["list"], b""));

    assert_eq!(image(second, &["remove", "myapp:dev"], b"").as_deref(), Ok("removed docker.io/library/myapp:dev\n"));
    has(&image(second, &["remove", "myapp:dev"], b"").unwrap_err(), "not found");
    has(&image(second, &["save", "myapp:dev", "-o", saved], b"").unwrap_err(), "not found");
    assert_eq!(image(second, &["list", "-o", "name"], b"").as_deref(), Ok("example.com/team/app:2\n"));
    assert_eq!(image(second, &["load", saved], b"").as_deref(), Ok(both), "the failed save has left the archive");

    let link = second.join("link");
    let target = second.join("target");
    std::os::unix::fs::symlink(&target, &link).unwrap();
    image(second, &["save", "myapp:dev", "-o", link.to_str().unwrap()], b"").unwrap();
    assert!(link.is_symlink() && target.metadata().unwrap().len() > 0, "a link is written through");
}

#[test]
#[ignore = "needs root"]
fn a_loaded_image_is_found_by_its_digest() {
    let (up, k) = cluster();
    image(up.data().path(), &["load"], &busybox().docker_archive(&["pinned:1"])).unwrap();
    start(&k, &[pod("tagged", json!({}), json!({"image": "pinned:1"}))]);
    let id = k.ok(&["get", "pod", "tagged", "--output=jsonpath={.status.containerStatuses[0].imageID}"]);
    let (_, digest) = id.split_once('@').unwrap();
    start(&k, &[pod("pinned", json!({}), json!({"image": format!("pinned:1@{digest}")}))]);
    apply(&k, &[pod("other", json!({}), json!({"image": format!("other@{digest}"), "imagePullPolicy": "Never"}))]);
    waiting_message(&k, "other", "ErrImageNeverPull");
}

#[tokio::test]
async fn an_embedded_cluster_runs_a_loaded_image_without_a_listener() {
    let data = tempfile::tempdir().unwrap();
    image(data.path(), &["load"], &busybox().docker_archive(&["myapp:dev"])).unwrap();
    let shim = vec![binary().into(), "__shim".into()];
    let cluster = Cluster::builder().data_dir(data.path()).shim(shim).start().await.unwrap();
    let script = "cd /var/run/secrets/kubernetes.io/serviceaccount && test -s token && test -s ca.crt";
    let container = json!({"image": "myapp:dev", "command": ["sh", "-c", script]});
    cluster.apply(&pod("check", json!({"restartPolicy": "Never"}), container).to_string()).await.unwrap();
    let has_succeeded = |pod: Option<&Pod>| pod.is_some_and(|pod| pod.status.phase == PodPhase::Succeeded);
    let result = cluster.wait_for(("default", "check"), crate::TIMEOUT, has_succeeded).await;
    cluster.stop().await;
    result.unwrap();
}

#[tokio::test]
async fn an_embedded_cluster_holds_back_a_container_that_a_policy_selects_unless_it_opts_out() {
    let policy = json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "closed"},
        "spec": {"podSelector": {}}});
    for (ignores_policies, expected) in [(false, "NetworkSettings::ignores_policies"), (true, "Succeeded")] {
        let data = tempfile::tempdir().unwrap();
        image(data.path(), &["load"], &busybox().docker_archive(&["myapp:dev"])).unwrap();
        let mut network = steersman::NetworkSettings::default();
        network.ignores_policies = ignores_policies;
        let builder = Cluster::builder().data_dir(data.path()).shim(vec![binary().into(), "__shim".into()]);
        let cluster = builder.node_name("a").network(network).start().await.unwrap();
        cluster.apply(&policy.to_string()).await.unwrap();
        // The pod bypasses the scheduler, so the node itself has to hold it back.
        let spec = json!({"restartPolicy": "Never", "nodeName": "a"});
        let pod = pod("selected", spec, json!({"image": "myapp:dev", "command": ["true"]}));
        cluster.apply(&pod.to_string()).await.unwrap();
        let has_state = |pod: Option<&Pod>| pod.is_some_and(|pod| json!(pod.status).to_string().contains(expected));
        let result = cluster.wait_for(("default", "selected"), crate::TIMEOUT, has_state).await;
        cluster.stop().await;
        result.unwrap();
    }
}

#[test]
fn a_bad_archive_adds_nothing() {
    let data = tempfile::tempdir().unwrap();
    let small = crate::image::Image::default().with(Layer::new().file("a", vec![1; 9000]));
    for (archive, expected) in [
        (vec![], "neither index.json nor manifest.json"),
        (vec![b'x'; 2000], "not a complete tar archive"),
        (Layer::new().file("bin/sh", "").tar(), "not `docker export`"),
        (small.docker_archive(&["a:1"])[..5000].to_vec(), "ends in the middle of this entry"),
        (small.docker_archive(&[]), "--name"),
        (small.docker_archive(&["a:1", "Upper:1"]), "lowercase"),
    ] {
        has(&image(data.path(), &["load"], &archive).unwrap_err(), expected);
        for part in ["names", "blobs", "layers", "partial"] {
            assert_eq!(std::fs::read_dir(data.path().join("images").join(part)).unwrap().count(), 0, "{expected}");
        }
    }
    has(&image(data.path(), &["load", "--name", "a:1"], &small.docker_archive(&[])).unwrap(), "library/a:1");
}

#[test]
#[ignore = "needs root"]
fn a_loaded_image_runs_without_a_registry() {
    let (up, k) = cluster();
    apply(
        &k,
        &[
            pod("early", json!({}), json!({"image": "myapp:dev"})),
            pod("never", json!({}), json!({"image": "myapp:dev", "imagePullPolicy": "Never"})),
        ],
    );
    has(&waiting_message(&k, "early", "ImagePullBackOff"), "manifest unknown");
    has(&waiting_message(&k, "never", "ErrImageNeverPull"), "steer image load");
    image(up.data().path(), &["load"], &busybox().docker_archive(&["myapp:dev", "myapp:latest"])).unwrap();
    wait_until_ready(&k, "early");
    wait_until_ready(&k, "never");

    start(&k, &[pod("latest", json!({}), json!({"image": "myapp"}))]);
    apply(&k, &[pod("always", json!({}), json!({"image": "myapp:dev", "imagePullPolicy": "Always"}))]);
    has(&waiting_message(&k, "always", "ImagePullBackOff"), "set imagePullPolicy: IfNotPresent");

    image(up.data().path(), &["remove", "myapp:dev", "myapp"], b"").unwrap();
    has(&shell(&k, "early", "cat /etc/group"), "extra");
}

#[test]
#[ignore = "needs root"]
fn without_home_the_directory_of_the_service_and_the_account_of_the_user_are_found() {
    let registry = Registry::start();
    let name = registry.push("private:1", &crate::image::Image::default().with(Layer::new().file("a", "1")));
    registry.filter(|request, response| match request.header("authorization") {
        "Basic YTpi" => response,
        _ => Response::error(401, "").header("www-authenticate: Basic"),
    });
    let host = tempfile::tempdir().unwrap();
    let write = |path: &str, text: String| {
        std::fs::create_dir_all(host.path().join(path).parent().unwrap()).unwrap();
        std::fs::write(host.path().join(path), text).unwrap();
    };
    write("passwd", format!("root:x:0:0::{}/home:/bin/sh\n", host.path().display()));
    write("home/.docker/config.json", json!({"auths": {registry.host(): {"auth": "YTpi"}}}).to_string());
    write("lib/steersman/lock", String::new());
    let script = r#"mount --bind passwd /etc/passwd && mount --bind lib /var/lib && exec env -i "$0" image pull "$1""#;
    let mut command = Command::new("unshare");
    command.args(["--mount", "sh", "-c", script]).arg(binary()).arg(&name).current_dir(host.path());
    let output = command.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(image(&host.path().join("lib/steersman"), &["list", "-o", "name"], b""), Ok(format!("{name}\n")));
}
