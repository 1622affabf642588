//! Images as tar archives: the OCI image layout, and the format of `docker save`. All operations
//! block.

use super::collection::{make_room, sweep, with_obstacle};
use super::compression::{BUFFER_BYTES, decompress, media_suffix};
use super::digest::{Hashed, digest_of};
use super::disk::{BLOBS, Disk, Record, file_name};
use super::entries::for_each_entry;
use super::lock::FileLock;
use super::manifest::{
    Descriptor, Document, MANIFEST_TYPE, MAX_INDEX_DEPTH, Manifest, RawDocument, check_digests, parse_json, printable,
};
use super::unpack::check_space;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufReader, Read, Write};
use std::path::{Component, Path, PathBuf};
use std::time::{Duration, SystemTime};
use steersman_domain::ports::{Image, ImageError, ImageOrigin};
use steersman_domain::{ImageReference, MicroTime, Time};

const INDEX: &str = "index.json";
const DOCKER_MANIFEST: &str = "manifest.json";
const FULL_NAME: &str = "io.containerd.image.name";
/// A complete name in some archives, only a tag in others.
const REFERENCE_NAME: &str = "org.opencontainers.image.ref.name";

/// An image in an archive.
struct Found {
    names: Vec<String>,
    digest: String,
    manifest: Manifest,
    /// True if an index lists it for this platform.
    is_chosen: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DockerEntry {
    config: PathBuf,
    repo_tags: Option<Vec<String>>,
    layers: Option<Vec<PathBuf>>,
}

/// Keeps the content of a load in the store, and makes room for more. An archive can be read only once, so a load
/// repeats only the step that lacks space.
struct LoadReservation<'a> {
    disk: &'a Disk,
    collection_threshold: u8,
    protected: Option<FileLock>,
    /// The digests of the files of the archive so far.
    blobs: Vec<String>,
    /// The digests of their unpacked layers.
    layers: Vec<String>,
}

impl<'a> LoadReservation<'a> {
    fn new(disk: &'a Disk, collection_threshold: u8) -> Result<Self, ImageError> {
        let protected = Some(disk.protect()?);
        Ok(LoadReservation { disk, collection_threshold, protected, blobs: Vec::new(), layers: Vec::new() })
    }

    /// Runs a step, and if it lacks space, once more after the removal of unused images.
    fn retry(&mut self, step: impl Fn() -> Result<(), ImageError>) -> Result<(), ImageError> {
        let shortage = match step() {
            Err(ImageError::NoSpace(shortage)) => shortage,
            other => return other,
        };
        drop(self.protected.take());
        let obstacle = make_room(self.disk, self.collection_threshold, &[&self.blobs[..], &self.layers].concat())?;
        self.protected = Some(self.disk.protect()?);
        if !self.blobs.iter().all(|digest| self.disk.path(BLOBS, digest).exists()) {
            let message = format!(
                "{shortage}; another process removed the partially loaded image in the meantime: load the image again"
            );
            return Err(ImageError::NoSpace(message));
        }
        step().map_err(|error| with_obstacle(error, obstacle))
    }
}

/// Adds the images of an archive. `name` replaces the names of its only image.
pub(super) fn load(
    disk: &Disk,
    collection_threshold: u8,
    archive: impl Read,
    name: Option<&ImageReference>,
) -> Result<Vec<Image>, ImageError> {
    let mut room = LoadReservation::new(disk, collection_threshold)?;
    let loaded = add_images(&mut room, archive, name);
    drop(room);
    sweep(disk, Duration::ZERO)?;
    disk.flush().map_err(|error| disk.failed(error))?;
    loaded
}

/// Adds only the blobs of an archive, and returns the records that a load would add.
pub(super) fn read(disk: &Disk, archive: impl Read, name: Option<&ImageReference>) -> Result<Vec<Record>, ImageError> {
    read_records(&mut LoadReservation::new(disk, 100)?, archive, name)
}

fn add_images(
    room: &mut LoadReservation<'_>,
    archive: impl Read,
    name: Option<&ImageReference>,
) -> Result<Vec<Image>, ImageError> {
    let disk = room.disk;
    let records = read_records(room, archive, name)?;
    for record in &records {
        room.layers.extend(disk.config(&record.image.id)?.diff_ids().iter().cloned());
        room.retry(|| disk.unpack_all(&record.manifest))?;
    }
    records.into_iter().map(|record| disk.put_record(&record).map(|()| record.image)).collect()
}

fn read_records(
    room: &mut LoadReservation<'_>,
    archive: impl Read,
    name: Option<&ImageReference>,
) -> Result<Vec<Record>, ImageError> {
    let disk = room.disk;
    let files = add_blobs(room, archive).map_err(|error| match error.kind() {
        io::ErrorKind::StorageFull => ImageError::NoSpace(error.to_string()),
        _ => {
            ImageError::Invalid(printable(&format!("not a complete tar archive (uncompressed, gzip or zstd): {error}")))
        }
    })?;
    let document = |path: &str| disk.document(&files.get(Path::new(path))?.digest);
    let is_named = |found: &Vec<Found>| !found.is_empty() && found.iter().all(|image| !image.names.is_empty());
    let mut found = match (document(INDEX).map(|index| read_index(disk, &index)), document(DOCKER_MANIFEST)) {
        (Some(Ok(found)), _) if is_named(&found) => found,
        (_, Some(manifest)) => read_docker_manifest(&manifest, &files)?,
        (Some(found), None) => found?,
        (None, None) => {
            return Err(ImageError::Invalid(format!(
                "the archive has neither {INDEX} nor {DOCKER_MANIFEST}: create it with `docker save`, not `docker export`"
            )));
        }
    };
    match (name, &mut found[..]) {
        (Some(name), [only]) => only.names = vec![name.to_string()],
        (_, []) => return Err(ImageError::Invalid("the archive does not contain an image".into())),
        (Some(_), _) => {
            return Err(ImageError::Invalid(
                "the archive contains several images, so a single name cannot be applied".into(),
            ));
        }
        (None, _) => {}
    }
    if !is_named(&found) {
        return Err(ImageError::Invalid(
            "an image in the archive has no name: save it by its tag, or set --name".into(),
        ));
    }
    let now = Time::default().after(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default());
    let origin = ImageOrigin::loaded(MicroTime(now));
    let mut records = Vec::new();
    for Found { names, digest, manifest, is_chosen } in found {
        let config = disk.config(&manifest.config.digest)?;
        if !is_chosen {
            config.check_platform(&names.join(", "))?;
        }
        for name in names {
            let reference = name.parse().map_err(|error| ImageError::Invalid(format!("{error}")))?;
            records.push(Record::new(&reference, &digest, manifest.clone(), true, origin.clone()));
        }
    }
    Ok(records)
}

/// Resolves `.` and `..` in a path within an archive.
fn normalize(path: &Path) -> PathBuf {
    path.components().fold(PathBuf::new(), |mut result, part| {
        match part {
            Component::Normal(name) => result.push(name),
            Component::ParentDir => _ = result.pop(),
            Component::Prefix(_) | Component::RootDir | Component::CurDir => {}
        }
        result
    })
}

/// Stores every file as a blob, and returns them by path. The paths never reach the file system.
fn add_blobs(room: &mut LoadReservation<'_>, archive: impl Read) -> io::Result<BTreeMap<PathBuf, Descriptor>> {
    let disk = room.disk;
    let mut files = BTreeMap::new();
    let mut links = Vec::new();
    for_each_entry(&mut BufReader::with_capacity(BUFFER_BYTES, decompress(archive)?), |entry| {
        let path = normalize(&entry.path);
        if entry.kind.is_symlink() || entry.kind.is_hard_link() {
            // Docker links a layer that occurs twice.
            let target = if entry.kind.is_symlink() { &path.with_file_name(&entry.target) } else { &entry.target };
            links.push((path.clone(), normalize(target)));
        } else if entry.kind.is_file() {
            let scratch = disk.scratch();
            let size = entry.size;
            let has_room = room.retry(|| check_space(&disk.root, size).map_err(|error| disk.failed(error)));
            has_room.map_err(|error| io::Error::new(io::ErrorKind::StorageFull, error))?;
            let mut blob = Hashed::new(File::create(&scratch)?);
            entry.copy_to(&mut blob, |blob, bytes| io::copy(&mut io::repeat(0).take(bytes), blob).map(drop))?;
            fs::rename(scratch, disk.path(BLOBS, &blob.digest()))?;
            room.blobs.push(blob.digest());
            files.insert(path, Descriptor { digest: blob.digest(), size: entry.size, ..Descriptor::default() });
        }
        Ok(())
    })?;
    for (path, target) in links {
        let blob = files.get(&target).cloned();
        files.extend(blob.map(|blob| (path, blob)));
    }
    Ok(files)
}

fn read_index(disk: &Disk, index: &[u8]) -> Result<Vec<Found>, ImageError> {
    let read = |entry: Descriptor| {
        check_digests([&entry.digest])?;
        let annotations = entry.annotations.unwrap_or_default();
        let reference = annotations.get(REFERENCE_NAME).filter(|name| name.contains([':', '/']));
        let names = annotations.get(FULL_NAME).or(reference).cloned().into_iter().collect();
        resolve(disk, names, entry.digest)
    };
    parse_json::<RawDocument>(INDEX, index)?.manifests.into_iter().flatten().map(read).collect()
}

fn resolve(disk: &Disk, names: Vec<String>, digest: String) -> Result<Found, ImageError> {
    let mut next = digest.clone();
    for depth in 0..=MAX_INDEX_DEPTH {
        let missing = || ImageError::Invalid(format!("manifest {next} is missing from the archive"));
        match Document::parse(&disk.document(&next).ok_or_else(missing)?)? {
            Document::Index(entry) => next = entry,
            Document::Manifest(manifest) => return Ok(Found { names, digest, manifest, is_chosen: depth > 0 }),
        }
    }
    Err(ImageError::Invalid(format!("more than {MAX_INDEX_DEPTH} nested indexes")))
}

fn read_docker_manifest(bytes: &[u8], files: &BTreeMap<PathBuf, Descriptor>) -> Result<Vec<Found>, ImageError> {
    let blob = |path: &PathBuf| {
        files
            .get(&normalize(path))
            .cloned()
            .ok_or_else(|| ImageError::Invalid(format!("{path:?} is missing from the archive")))
    };
    let read = |entry: DockerEntry| {
        let layers = entry.layers.iter().flatten().map(blob).collect::<Result<_, _>>()?;
        let manifest = Manifest { config: blob(&entry.config)?, layers };
        // This format has no manifest whose digest could identify the image.
        let digest = manifest.config.digest.clone();
        Ok(Found { names: entry.repo_tags.unwrap_or_default(), digest, manifest, is_chosen: false })
    };
    parse_json::<Vec<DockerEntry>>(DOCKER_MANIFEST, bytes)?.into_iter().map(read).collect()
}

/// Writes images as an archive that is valid in both formats.
pub(super) fn save(disk: &Disk, references: &[ImageReference], output: impl Write) -> Result<(), ImageError> {
    let _protected = disk.protect()?;
    let find = |reference: &ImageReference| {
        disk.record(&reference.to_string()).ok_or_else(|| ImageError::NotFound(format!("image {reference} not found")))
    };
    let records = references.iter().map(find).collect::<Result<Vec<_>, _>>()?;
    write(disk, &records, output).map_err(|error| ImageError::Unavailable(format!("cannot write the archive: {error}")))
}

fn write(disk: &Disk, records: &[Record], output: impl Write) -> io::Result<()> {
    let path = |digest: &str| format!("blobs/sha256/{}", file_name(digest));
    let mut documents = BTreeMap::new();
    let mut blobs = BTreeMap::new();
    let mut index = Vec::new();
    let mut docker = Vec::new();
    for Record { image, manifest, .. } in records {
        let text = manifest_json(disk, manifest)?.to_string();
        let digest = digest_of(text.as_bytes());
        let name = &image.name;
        let annotations = json!({FULL_NAME: name, REFERENCE_NAME: name});
        index.push(
            json!({"mediaType": MANIFEST_TYPE, "digest": digest, "size": text.len(), "annotations": annotations}),
        );
        let layers: Vec<String> = manifest.layers.iter().map(|layer| path(&layer.digest)).collect();
        let tags: Vec<_> = [name].into_iter().filter(|name| !name.contains('@')).collect();
        docker.push(json!({"Config": path(&image.id), "RepoTags": tags, "Layers": layers}));
        documents.insert(path(&digest), text);
        blobs.extend(manifest.layers.iter().chain([&manifest.config]).map(|blob| (path(&blob.digest), &blob.digest)));
    }
    documents.insert("oci-layout".into(), json!({"imageLayoutVersion": "1.0.0"}).to_string());
    documents.insert(INDEX.into(), json!({"schemaVersion": 2, "manifests": index}).to_string());
    documents.insert(DOCKER_MANIFEST.into(), Value::from(docker).to_string());
    let mut archive = tar::Builder::new(io::BufWriter::with_capacity(BUFFER_BYTES, output));
    let mut append = |path: &str, size: u64, content: &mut dyn Read| {
        let mut header = tar::Header::new_gnu();
        header.set_size(size);
        header.set_mode(0o444);
        archive.append_data(&mut header, path, content)
    };
    for (path, text) in documents {
        append(&path, text.len() as u64, &mut text.as_bytes())?;
    }
    for (path, digest) in blobs {
        let mut blob = File::open(disk.path(BLOBS, digest))?;
        append(&path, blob.metadata()?.len(), &mut blob)?;
    }
    archive.into_inner()?.flush()
}

fn manifest_json(disk: &Disk, manifest: &Manifest) -> io::Result<Value> {
    let entry = |kind: String, blob: &Descriptor| json!({"mediaType": format!("application/vnd.oci.image.{kind}"), "digest": blob.digest, "size": blob.size});
    let mut layers = Vec::new();
    for layer in &manifest.layers {
        let mut start = Vec::new();
        File::open(disk.path(BLOBS, &layer.digest))?.take(4).read_to_end(&mut start)?;
        layers.push(entry(format!("layer.v1.tar{}", media_suffix(&start)), layer));
    }
    let config = entry("config.v1+json".into(), &manifest.config);
    Ok(json!({"schemaVersion": 2, "mediaType": MANIFEST_TYPE, "config": config, "layers": layers}))
}
