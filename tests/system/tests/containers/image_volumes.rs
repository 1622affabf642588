//! Volumes of the type `image`, and the volumes that an image declares.

use crate::catalog::{busybox, registry};
use crate::image::{Image, Layer};
use crate::{apply, cluster, has, pod, shell, start, try_shell, waiting_message};
use serde_json::{Value, json};
use steersman_tests::kubectl::Kubectl;
use steersman_tests::steer::binary;

/// Returns a pod with the image as its volume `data`, and an `emptyDir` as its volume `scratch`.
fn mounting(name: &str, image: &str, mounts: &Value) -> Value {
    let volumes = json!([{"name": "data", "image": {"reference": image}}, {"name": "scratch", "emptyDir": {}}]);
    pod(name, json!({"volumes": volumes}), json!({"volumeMounts": mounts}))
}

/// Checks the merged layers, parts of them, and that nothing can be written. The image has no program.
pub(crate) fn check_files(k: &Kubectl) {
    let lower = Layer::new().directory("conf", 0o750, 0).file("conf/gone", "").file("conf/kept", "old");
    let upper = Layer::new().file("conf/.wh.gone", "").file("conf/kept", "new").link("current", "/conf");
    let image = registry().push("files:1", &Image::default().with(lower).with(upper));
    let mounts = json!([
        {"name": "data", "mountPath": "/data"},
        {"name": "scratch", "mountPath": "/data/scratch"},
        {"name": "data", "mountPath": "/part", "subPath": "current"},
        {"name": "data", "mountPath": "/etc/kept", "subPath": "conf/kept"},
    ]);
    let missing = json!([{"name": "data", "mountPath": "/part", "subPath": "absent"}]);
    apply(k, &[mounting("no-part", &image, &missing)]);
    start(k, &[mounting("reader", &image, &mounts)]);
    let script = "touch /data/scratch/x && echo $(ls /part) $(cat /data/conf/kept /etc/kept) $(stat -c %a /data/conf)";
    assert_eq!(shell(k, "reader", script), "kept newnew 750");
    for path in ["/data/new", "/part/kept", "/etc/kept"] {
        has(&try_shell(k, "reader", &format!("echo x > {path}")).stderr, "Read-only file system");
    }
    has(&waiting_message(k, "no-part", "CreateContainerConfigError"), "the subPath absent is not in the image");
}

#[test]
#[ignore = "needs root"]
fn images_are_mounted_read_only_and_outlive_their_names() {
    let (up, k) = cluster();
    check_files(&k);
    let image = registry().push("one-layer:1", &Image::default().with(Layer::new().file("word", "held")));
    start(&k, &[mounting("holder", &image, &json!([{"name": "data", "mountPath": "/data"}]))]);
    let mut remove = std::process::Command::new(binary());
    remove.args(["image", "remove", &image, "--data-dir"]).arg(up.data().path()).env_clear();
    let output = remove.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(shell(&k, "holder", "cat /data/word"), "held");
}

#[test]
#[ignore = "needs root"]
fn a_volume_that_the_image_declares_exists_and_can_hold_an_overlay() {
    let (_up, k) = cluster();
    let layer = Layer::new().directory("owned", 0o700, 70).file("filled/file", "kept");
    let volumes = json!({"Volumes": {"/missing": {}, "/owned": {}, "/filled": {}}});
    let image = registry().push("declared:1", &busybox().with(layer).running(volumes));
    start(&k, &[pod("nested", json!({}), json!({"image": image, "securityContext": {"privileged": true}}))]);
    assert_eq!(shell(&k, "nested", "echo $(stat -c '%u %a' /missing /owned) $(cat /filled/file)"), "0 755 70 700 kept");
    let mount = "mount -t overlay -o lowerdir=/filled,upperdir=upper,workdir=work overlay root";
    assert_eq!(shell(&k, "nested", &format!("cd /missing; mkdir upper work root; {mount}; cat root/file")), "kept");
}
