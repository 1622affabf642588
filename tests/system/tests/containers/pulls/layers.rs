//! Layers in the forms that other programs write. The expected trees are those of containerd.

use super::Fixture;
use crate::catalog::{busybox, registry};
use crate::image::{Image, Layer, digest};
use crate::{cluster, has, pod, shell, start};
use serde_json::json;
use std::fs;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::PathBuf;
use std::process::Command;
use tar::EntryType;

impl Fixture {
    /// Pulls an image of one layer, and returns its directory.
    async fn unpacked(&self, tar: Vec<u8>) -> PathBuf {
        let image = Image::default().with_tar(tar);
        self.pull(&self.registry.push("layer:1", &image), &[]).await.unwrap();
        self.store.directory().join("layers").join(&image.diff_ids[0][7..]).join("fs")
    }
}

#[tokio::test]
async fn a_layer_may_end_anywhere_after_its_last_entry() {
    let f = Fixture::new();
    let tar = Layer::new().file("a", "content").tar();
    for length in [512 + 7, 600, 1024, 1536] {
        assert_eq!(fs::read(f.unpacked(tar[..length].to_vec()).await.join("a")).unwrap(), b"content");
    }
}

#[tokio::test]
async fn a_layer_with_doubtful_content_is_refused() {
    let f = Fixture::new();
    let tar = Layer::new().file("a", "content").tar();
    let sparse = |records: &[(&str, &[u8])]| Layer::new().records(records).file("a", "content").tar();
    for (tar, expected) in [
        ([&tar[..1536], &tar].concat(), "unexpected entries after a block of zeros"),
        ([&tar[..1024], &tar[..100]].concat(), "ends in the middle of a header"),
        (sparse(&[("GNU.sparse.size", b"9"), ("GNU.sparse.map", b"0,6")]), "does not match its content"),
        (sparse(&[("GNU.sparse.size", b"9"), ("GNU.sparse.map", b"3,7")]), "does not match its content"),
        (sparse(&[("GNU.sparse.size", b"9"), ("GNU.sparse.major", b"2")]), "unknown format"),
        (sparse(&[("uid", b"4294967296")]), "entry \"a\": the uid 4294967296 is out of range"),
        (Layer::new().entry(EntryType::XHeader, "x", 0, 0, b"9 path=b").file("a", "").tar(), "malformed record"),
        (Layer::new().link("a", "a").file("a/b", "").tar(), "Too many levels of symbolic links"),
    ] {
        has(&f.failure(&f.registry.push("bad:1", &Image::default().with_tar(tar))).await, expected);
    }
}

#[tokio::test]
async fn sparse_files_of_gnu_tar_keep_their_names_and_holes() {
    let f = Fixture::new();
    let source = f.dir.path().join("data/disk.img");
    fs::create_dir(f.dir.path().join("data")).unwrap();
    let file = fs::File::create(&source).unwrap();
    // More parts than a header and one further block can list.
    (1..=70).for_each(|part| file.write_all_at(format!("part {part}").as_bytes(), part << 16).unwrap());
    file.set_len(5 << 20).unwrap();
    for format in ["--format=gnu", "--sparse-version=0.0", "--sparse-version=0.1", "--sparse-version=1.0"] {
        let mut tar = Command::new("tar");
        let tar =
            tar.args(["-cS", "--format=posix", format, "data"]).current_dir(f.dir.path()).output().unwrap().stdout;
        assert!((1..1 << 20).contains(&tar.len()), "{format} leaves out the holes");
        let data = f.unpacked(tar).await.join("data");
        assert_eq!(fs::read_dir(&data).unwrap().count(), 1, "{format}");
        assert!(fs::read(data.join("disk.img")).unwrap() == fs::read(&source).unwrap(), "{format}");
        assert!(data.join("disk.img").metadata().unwrap().blocks() * 512 < 1 << 20, "{format}");
    }
}

#[tokio::test]
#[ignore = "needs root"]
async fn extended_records_may_have_line_feeds() {
    // `cap_dac_override,cap_fowner=ep`, whose bits are a line feed.
    const CAPABILITIES: &[u8] = b"\x01\0\0\x02\n\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0";
    let f = Fixture::new();
    let records: [(&str, &[u8]); 4] = [
        ("SCHILY.xattr.security.capability", CAPABILITIES),
        ("path", b"two\nlines"),
        ("uid", b"3000000"),
        ("mtime", b"1234.5"),
    ];
    let file = f.unpacked(Layer::new().records(&records).file("short", "").tar()).await.join("two\nlines");
    let mut value = [0_u8; 64];
    let length = rustix::fs::getxattr(&file, "security.capability", &mut value).unwrap();
    assert_eq!(&value[..length], CAPABILITIES);
    let found = file.metadata().unwrap();
    assert_eq!((found.uid(), found.mtime(), found.mtime_nsec()), (3_000_000, 1234, 500_000_000));
}

#[test]
#[ignore = "needs root"]
fn a_container_sees_the_tree_of_containerd() {
    let lower = Layer::new().file("t/var/a", "").file("t/var/b", "").file("t/var/c", "").file("t/var/random", "");
    let lower = lower.directory("srv/app/var/cache", 0o770, 1001).directory("srv/shared", 0o2775, 50);
    let upper = Layer::new().link("t/old", "var").file("t/old/.wh.a", "").entry(EntryType::Char, "t/var/b", 0, 0, b"");
    let upper = upper.entry(EntryType::Block, "t/spool/dev/random", 0o666, 0, b"");
    let upper = upper.entry(EntryType::Link, "t/var/random", 0o666, 0, b"t/spool/dev/random");
    let upper = upper.file("t/bin/../lib/x", "").file("srv/app/var/cache/x", "").file("srv/shared/new/x", "");
    let upper = (0..300).fold(upper, |layer, number| layer.file(&format!("srv/m{number}/x"), ""));
    let image = registry().push("tree:1", &busybox().with(lower).with(upper));
    let (_up, k) = cluster();
    start(&k, &[pod("tree", json!({}), json!({"image": image}))]);
    assert_eq!(
        shell(&k, "tree", "cd /t; echo $(find * 2>&1 | sort)"),
        "lib lib/x old spool spool/dev var var/c",
        "devices are left out, and hide what they replace"
    );
    let owners = shell(&k, "tree", "cd /srv; stat -c '%a %u:%g' app/var/cache shared shared/new");
    assert_eq!(owners, "770 1001:1001\n2775 50:50\n755 0:50");
}

#[test]
fn an_index_decides_the_platform_and_a_single_manifest_gets_a_warning() {
    let f = Fixture::new();
    let foreign = Image { platform: Some(("linux", "s390x")), ..f.image.clone() };
    let name = f.registry.push("foreign:1", &foreign);
    let listed = f.pull_by_command(&name, &[]);
    assert!(listed.starts_with("pulled") && !listed.contains("s390x"), "{listed}");
    let single = f.pull_by_command(&format!("{name}@{}", digest(&foreign.manifest())), &[]);
    assert!(single.starts_with("pulled") && single.contains("is built for s390x, but this host is"), "{single}");

    let windows = Image { platform: Some(("windows", "amd64")), ..f.image.clone() };
    let name = format!("{}@{}", f.registry.push("windows:1", &windows), digest(&windows.manifest()));
    has(&f.pull_by_command(&name, &[]), "the image is for [windows/amd64]");
}
