//! A project's files stay with its services, even if it is deployed without a node or its folder is renamed.

use super::project::Project;
use crate::image::Layer;
use crate::{catalog, cluster, has};
use serde_json::json;

const DEPLOY: &str = "deploy --observe 0 --kubeconfig ci";

fn file(database: &str, setting: &str) -> String {
    let keys = format!("image: 'keeper:1', stop_grace_period: 0s, environment: {{SETTING: {setting}}}");
    format!("name: shop\nservices:\n  {database}: {{{keys}}}\n  pool: {{{keys}, scale: 2}}\n")
}

#[test]
#[ignore = "needs root"]
fn a_grant_without_a_node_keeps_the_volumes_of_an_image() {
    let run = json!({"Cmd": ["sleep", "600"], "Volumes": {"/state": {}}});
    let image = catalog::busybox().with(Layer::new().file("state/seed/file", "from the image")).running(run);
    catalog::registry().push("library/keeper:1", &image);
    let (up, _) = cluster();
    let project = Project::new(&up, &file("db", "one"));
    up.kubectl().ok(&["create", "namespace", "shop"]);
    project.write("ci", &project.ok("access grant ci --role edit -n shop"));
    project.ok(DEPLOY);
    project.wait_in("db", "echo saved > /state/marker; echo $SETTING", "one");

    // The replicas have temporary volumes, but only with the image's files.
    project.write("compose.yaml", &file("db", "two"));
    project.ok(DEPLOY);
    project.wait_in("db", "echo $SETTING; cat /state/marker", "two\nsaved");

    project.wait_in("pool", "echo own > /state/seed/own; echo $SETTING", "two");
    project.write("compose.yaml", &file("store", "three"));
    let refusal = project.error(DEPLOY);
    has(&refusal, "pool has files in /state");
    has(&refusal, "write `db-image-state:/state` in the `volumes` of store");
    project.wait_in("pool", "cat /state/seed/own", "own");
}

#[test]
#[ignore = "needs root"]
fn a_named_volume_follows_its_folder_and_no_mount_hides_files() {
    let (up, _) = cluster();
    let file = "services: {db: {image: 'busybox:1', command: sleep 600, stop_grace_period: 0s, volumes: ['data:/d']}}
volumes: {data: {name: pgdata}}";
    let old = Project::new(&up, file);
    let new = Project::new(&up, file);
    old.ok("compose up -d");
    old.wait_in("db", "echo saved > /d/marker; ls /d", "marker");
    has(&new.error("compose up -d"), "in use by db");
    old.ok("compose down");
    new.ok("compose up -d");
    new.wait_in("db", "cat /d/marker; mkdir -p /d/full /d/empty; touch /d/full/file", "saved");

    let with_mount =
        |mount: &str| new.write("compose.yaml", &file.replace("'data:/d'", &format!("'data:/d', {mount}")));
    with_mount("'./files:/d/full'");
    has(&new.error("compose up -d"), "remove the new mount at /d/full");
    new.write("files/upload", "kept");
    with_mount("'./files:/d/empty'");
    new.ok("compose up -d");
    new.wait_in("db", "cat /d/empty/upload", "kept");
    with_mount("'/d/empty'");
    has(&new.error("compose up -d"), "keeps /d/empty in the host path");
}
