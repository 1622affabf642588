//! Pulls and loads on a disk that has room for one image, and is far below the threshold of the collection.

use crate::has;
use crate::image::{Image, Layer};
use crate::registry::Registry;
use std::process::Command;
use steersman_tests::steer::binary;

/// The start of each script. Images leave 64 MiB of the disk free. `age` makes all images unused for ten minutes.
const PRELUDE: &str = r#"
mkdir data && mount -t tmpfs -o size=100m none data
steer=$0
image() { "$steer" image "$@" --data-dir data 2>&1; }
age() { touch -d '10 minutes ago' data/images/names/*; }
"#;

/// Returns an image that takes 20 MiB as a blob and a layer.
fn image(byte: u8) -> Image {
    Image::default().with(Layer::new().file("data", vec![byte; 10 << 20]))
}

/// Runs a script in a mount namespace of its own, and returns its output. `$REGISTRY` has the images `old:1` and
/// `new:1`, and `new.tar` is the archive of `loaded:1`.
fn run(registry: &Registry, script: &str) -> String {
    let home = tempfile::tempdir().unwrap();
    registry.push("old:1", &image(1));
    registry.push("new:1", &image(2));
    std::fs::write(home.path().join("new.tar"), image(3).docker_archive(&["loaded:1"])).unwrap();
    let mut command = Command::new("unshare");
    command.args(["--mount", "sh", "-ec", &format!("{PRELUDE}{script}")]).arg(binary()).current_dir(home.path());
    command.env_clear().env("PATH", std::env::var_os("PATH").unwrap()).env("HOME", home.path());
    let output = command.env("REGISTRY", registry.host()).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success(), "{text}");
    text
}

#[test]
#[ignore = "needs root"]
fn a_pull_and_a_load_that_lack_space_remove_unused_images() {
    let registry = Registry::start();
    let script = r#"
        image pull $REGISTRY/old:1; age
        image pull $REGISTRY/new:1; age
        echo "after the pull: $(image list -o name)."
        image load new.tar
        echo "after the load: $(image list -o name)."
    "#;
    let output = run(&registry, script);
    has(&output, &format!("after the pull: {}/new:1.", registry.host()));
    has(&output, "after the load: docker.io/library/loaded:1.");
    let layer = &image(2).diff_ids[0];
    let downloads = registry.take_requests().iter().filter(|request| request.path.contains(layer)).count();
    assert_eq!(downloads, 1, "the second attempt keeps what the first has fetched");
}

#[test]
#[ignore = "needs root"]
fn a_pull_that_finds_no_room_says_so_and_leaves_nothing() {
    let registry = Registry::start();
    let mirror = Registry::start();
    mirror.push("new:1", &image(2));
    registry.push("other:1", &image(4));
    let script = r#"
        image pull $REGISTRY/old:1
        image pull $REGISTRY/new:1 --registry-mirror $REGISTRY=http://MIRROR || true
        age
        image pull $REGISTRY/new:1 --image-gc-high-threshold 100 || true
        # A container holds such a lock on each layer of its image.
        flock --shared data/images/layers/*/fs "$steer" image pull $REGISTRY/other:1 --data-dir data || true
        echo "kept: $(image list -o name), $(ls data/images/blobs | wc -l) blobs, $(ls data/images/partial | wc -l) parts"
    "#;
    let output = run(&registry, &script.replace("MIRROR", &mirror.host()));
    assert_eq!(
        output.matches("MiB are free; every remaining image was loaded manually, is in use").count(),
        2,
        "{output}"
    );
    has(&output, "MiB are free; unused images are not removed because --image-gc-high-threshold is 100");
    has(&output, &format!("kept: {}/old:1, 2 blobs, 0 parts", registry.host()));
    let manifests =
        registry.take_requests().iter().filter(|request| request.path.ends_with("/new/manifests/1")).count();
    assert_eq!(manifests, 2, "only the two attempts without a mirror ask the registry");
}
