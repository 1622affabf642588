//! The store of a node as the receiver of uploads.

use crate::has;
use crate::image::{Image, Layer, digest};
use crate::pulls::open;
use std::fs::{self, File};
use std::time::SystemTime;
use steersman_domain::ports::{self, HeldImage, ImageBlob, ImageOrigin, ImageStore};
use steersman_domain::sent_images::{ImageUploads, UploadError};

const QUOTA: u64 = 1 << 20;

fn blob(content: &[u8]) -> ImageBlob {
    ImageBlob::new(&digest(content), content.len() as u64)
}

fn contents(image: &Image) -> Vec<Vec<u8>> {
    [vec![image.config()], image.blobs.clone()].concat()
}

fn held(namespace: &str, image: &Image) -> HeldImage {
    let id = digest(&image.config());
    let name = format!("{namespace}.sent.invalid/docker.io/library/app:1").into();
    let named = ports::Image { name, id: id.as_str().into(), digest: id.into(), size_bytes: 0, is_loaded: true };
    HeldImage::new(named, contents(image).iter().map(|content| blob(content)).collect(), ImageOrigin::default())
}

async fn send(uploads: &dyn ImageUploads, namespace: &str, image: &Image) -> Result<(), UploadError> {
    let held = held(namespace, image);
    for missing in uploads.begin(namespace, &held.blobs, QUOTA).await? {
        let content = contents(image).into_iter().find(|content| blob(content) == missing.blob).unwrap();
        let rest = content[usize::try_from(missing.offset).unwrap()..].to_vec();
        uploads.write(namespace, &missing.blob, missing.offset, rest.into()).await?;
    }
    uploads.finish(&held).await
}

fn image(text: &str) -> Image {
    Image::default().with(Layer::new().file("file", text))
}

#[tokio::test]
async fn a_namespace_has_only_the_layers_whose_content_it_has_sent() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path(), |_| {});
    let private = image("private");
    send(&store, "shop", &private).await.unwrap();
    assert_eq!(store.begin("shop", &held("shop", &private).blobs, QUOTA).await, Ok(Vec::new()));

    let same = held("bank", &private);
    assert_eq!(store.begin("bank", &same.blobs, QUOTA).await.unwrap().len(), 2);
    has(&store.finish(&same).await.unwrap_err().to_string(), "is not complete");
    let mismatched = Image { diff_ids: private.diff_ids.clone(), ..image("other") };
    has(&send(&store, "bank", &mismatched).await.unwrap_err().to_string(), "the image configuration expects layer");
    assert_eq!(store.list().await.unwrap().len(), 1);
}

#[tokio::test]
async fn a_damaged_upload_is_refused_and_an_interrupted_one_continues() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path(), |_| {});
    let image = image("content");
    let layer = blob(&image.blobs[0]);
    let blobs = held("shop", &image).blobs;
    store.begin("shop", &blobs, QUOTA).await.unwrap();
    has(
        &store.write("shop", &layer, 1, "gap".into()).await.unwrap_err().to_string(),
        "0 of 2048 bytes have been received",
    );
    store.write("shop", &layer, 0, vec![0; image.blobs[0].len() + 1].into()).await.unwrap_err();
    store.write("shop", &layer, 0, "damaged".into()).await.unwrap();
    has(&send(&store, "shop", &image).await.unwrap_err().to_string(), "has the digest");

    store.begin("shop", &blobs, QUOTA).await.unwrap();
    store.write("shop", &layer, 0, image.blobs[0][..100].to_vec().into()).await.unwrap();
    assert_eq!(store.begin("shop", &blobs, QUOTA).await.unwrap()[1].offset, 100);
    send(&store, "shop", &image).await.unwrap();
}

#[tokio::test]
async fn an_unfinished_upload_takes_quota_until_it_counts_as_abandoned() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path(), |_| {});
    let waiting = || fs::read_dir(store.directory().join("uploads/shop")).unwrap().map(|entry| entry.unwrap().path());
    let abandon = || waiting().for_each(|path| File::open(path).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap());
    let large = [ImageBlob::new(&digest(b"large"), QUOTA)];
    store.begin("shop", &large, QUOTA).await.unwrap();
    assert!(matches!(send(&store, "shop", &image("a")).await, Err(UploadError::Quota { used: QUOTA, .. })));
    abandon();
    send(&store, "shop", &image("a")).await.unwrap();

    store.begin("shop", &large, 2 * QUOTA).await.unwrap();
    abandon();
    store.collect_garbage().await.unwrap();
    assert_eq!(waiting().count(), 0);
}

#[tokio::test]
async fn unpacked_files_and_their_directories_count_towards_the_quota() {
    let dir = tempfile::tempdir().unwrap();
    let store = open(dir.path(), |_| {});
    // Each file implies 20 directories, which take 80 KiB.
    let nested = |files: u32| {
        let add = |layer: Layer, number| layer.file(&format!("{number}/{}file", "d/".repeat(19)), "");
        Image::default().with((0..files).fold(Layer::new(), add))
    };
    has(&send(&store, "shop", &nested(50)).await.unwrap_err().to_string(), "exceeds the namespace's image quota");
    assert!(store.list().await.unwrap().is_empty());

    send(&store, "shop", &nested(8)).await.unwrap();
    let half = [ImageBlob::new(&digest(b"half"), QUOTA / 2)];
    assert!(
        matches!(store.begin("shop", &half, QUOTA).await, Err(UploadError::Quota { used, .. }) if used > QUOTA / 2)
    );
}
