//! An image with one more layer than another, for the files that `steer up --watch` has synced. All operations block.

use super::archive;
use super::digest::digest_of;
use super::disk::Disk;
use super::manifest::{Descriptor, Manifest, parse_json};
use serde_json::{Value, json};
use std::io;
use steersman_domain::ImageReference;
use steersman_domain::ports::{Image, ImageError};

/// Adds the image `name`, which is `base` with a plain tar archive as its top layer.
pub(super) fn add(
    disk: &Disk,
    collection_threshold: u8,
    base: &ImageReference,
    layer: &[u8],
    name: &ImageReference,
) -> Result<Image, ImageError> {
    let missing = || ImageError::NotFound(format!("image {base} not found"));
    let Manifest { config, mut layers } = disk.find(&base.to_string())?.ok_or_else(missing)?.manifest;
    // The configuration has many fields that this crate does not know, and all must be kept.
    let mut config: Value = parse_json("image configuration", &disk.document(&config.digest).ok_or_else(missing)?)?;
    let top = describe(layer);
    let diff_ids = config.pointer_mut("/rootfs/diff_ids").and_then(Value::as_array_mut);
    diff_ids.ok_or_else(|| ImageError::Invalid(format!("image {base} has no layers")))?.push(top.digest.clone().into());
    if let Some(history) = config.get_mut("history").and_then(Value::as_array_mut) {
        history.push(json!({"created_by": "steer --watch"}));
    }
    layers.push(top);
    let config = config.to_string();
    let manifest = json!(Manifest { config: describe(config.as_bytes()), layers }).to_string();
    let index = json!({"manifests": [describe(manifest.as_bytes())]}).to_string();
    // A load finds blobs by their digests, so the archive needs none of those that the store has.
    let files = [
        ("index.json", index.as_bytes()),
        ("manifest", manifest.as_bytes()),
        ("config", config.as_bytes()),
        ("layer", layer),
    ];
    let packed = pack(&files).map_err(|error| disk.failed(error))?;
    archive::load(disk, collection_threshold, packed.as_slice(), Some(name))?.pop().ok_or_else(missing)
}

fn describe(blob: &[u8]) -> Descriptor {
    Descriptor { digest: digest_of(blob), size: blob.len() as u64, ..Descriptor::default() }
}

fn pack(files: &[(&str, &[u8])]) -> io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    for &(path, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o444);
        archive.append_data(&mut header, path, content)?;
    }
    archive.into_inner()
}
