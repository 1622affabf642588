//! Builds layers and images.

use serde_json::{Value, json};
use std::io::Write as _;
use tar::EntryType;

pub(crate) fn digest(bytes: &[u8]) -> String {
    let hash = ring::digest::digest(&ring::digest::SHA256, bytes);
    hash.as_ref().iter().fold("sha256:".to_owned(), |text, byte| format!("{text}{byte:02x}"))
}

pub(crate) fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

pub(crate) fn zstd(bytes: &[u8]) -> Vec<u8> {
    ruzstd::encoding::compress_to_vec(bytes, ruzstd::encoding::CompressionLevel::Fastest)
}

/// A tar archive.
pub(crate) struct Layer(tar::Builder<Vec<u8>>);

impl Layer {
    pub(crate) fn new() -> Self {
        Layer(tar::Builder::new(Vec::new()))
    }

    /// Adds any entry, also one that a builder would refuse. `content` is the target of a link.
    pub(crate) fn entry(mut self, kind: EntryType, path: &str, mode: u32, owner: u64, content: &[u8]) -> Self {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(mode);
        header.set_uid(owner);
        header.set_gid(owner);
        header.set_mtime(1_000_000_000);
        let is_link = kind.is_symlink() || kind.is_hard_link();
        let (target, data) = if is_link { (content, &[][..]) } else { (&[][..], content) };
        header.set_size(data.len() as u64);
        header.set_link_name_literal(target).unwrap();
        if let Some(name) = header.as_old_mut().name.get_mut(..path.len()) {
            name.copy_from_slice(path.as_bytes());
            header.set_cksum();
            self.0.append(&header, data).unwrap();
        } else {
            self.0.append_data(&mut header, path, data).unwrap();
        }
        self
    }

    pub(crate) fn file(self, path: &str, content: impl AsRef<[u8]>) -> Self {
        self.entry(EntryType::Regular, path, 0o755, 0, content.as_ref())
    }

    pub(crate) fn directory(self, path: &str, mode: u32, owner: u64) -> Self {
        self.entry(EntryType::Directory, path, mode, owner, b"")
    }

    pub(crate) fn link(self, path: &str, target: &str) -> Self {
        self.entry(EntryType::Symlink, path, 0o777, 0, target.as_bytes())
    }

    /// Adds a PAX header for the next entry.
    pub(crate) fn records(mut self, records: &[(&str, &[u8])]) -> Self {
        self.0.append_pax_extensions(records.iter().copied()).unwrap();
        self
    }

    pub(crate) fn tar(self) -> Vec<u8> {
        self.0.into_inner().unwrap()
    }
}

/// An image for the platform of the tests.
#[derive(Clone, Default)]
pub(crate) struct Image {
    /// The field `config` of its configuration.
    pub(crate) run: Value,
    /// The system and architecture that its configuration names in place of those of the tests.
    pub(crate) platform: Option<(&'static str, &'static str)>,
    pub(crate) diff_ids: Vec<String>,
    pub(crate) blobs: Vec<Vec<u8>>,
}

pub(crate) fn architecture() -> &'static str {
    if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" }
}

impl Image {
    pub(crate) fn with(self, layer: Layer) -> Self {
        self.with_tar(layer.tar())
    }

    pub(crate) fn with_packed(mut self, layer: Layer, pack: fn(&[u8]) -> Vec<u8>) -> Self {
        let tar = layer.tar();
        self.diff_ids.push(digest(&tar));
        self.blobs.push(pack(&tar));
        self
    }

    pub(crate) fn with_tar(mut self, tar: Vec<u8>) -> Self {
        self.diff_ids.push(digest(&tar));
        self.blobs.push(tar);
        self
    }

    pub(crate) fn running(self, run: Value) -> Self {
        Image { run, ..self }
    }

    pub(crate) fn config(&self) -> Vec<u8> {
        let rootfs = json!({"type": "layers", "diff_ids": self.diff_ids});
        let (os, architecture) = self.platform.unwrap_or(("linux", architecture()));
        json!({"os": os, "architecture": architecture, "config": self.run, "rootfs": rootfs}).to_string().into()
    }

    pub(crate) fn manifest(&self) -> Vec<u8> {
        let entry = |kind: &str, blob: &[u8]| json!({"mediaType": format!("application/vnd.oci.image.{kind}"), "digest": digest(blob), "size": blob.len()});
        let kind = |blob: &[u8]| if blob.starts_with(&[0x1f, 0x8b]) { "layer.v1.tar+gzip" } else { "layer.v1.tar" };
        let layers: Vec<Value> = self.blobs.iter().map(|blob| entry(kind(blob), blob)).collect();
        json!({"schemaVersion": 2, "config": entry("config.v1+json", &self.config()), "layers": layers})
            .to_string()
            .into()
    }

    /// Returns the archive that `docker save` wrote before version 25.
    pub(crate) fn docker_archive(&self, tags: &[&str]) -> Vec<u8> {
        let paths: Vec<String> = (0..self.blobs.len()).map(|index| format!("{index}/layer.tar")).collect();
        let manifest = json!([{"Config": "config.json", "RepoTags": tags, "Layers": paths}]).to_string();
        let mut archive = Layer::new().file("config.json", self.config());
        for (index, blob) in self.blobs.iter().enumerate() {
            archive = match self.blobs[..index].iter().position(|earlier| earlier == blob) {
                Some(earlier) => archive.link(&paths[index], &format!("../{earlier}/layer.tar")),
                None => archive.file(&paths[index], blob),
            };
        }
        archive.file("manifest.json", manifest).tar()
    }
}
