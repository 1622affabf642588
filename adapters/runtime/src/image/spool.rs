//! The images of an archive as files, for a machine that sends them to a cluster and may have no node.

use super::archive;
use super::compression::decompress;
use super::copies::describe;
use super::digest::Hashed;
use super::disk::{BLOBS, Disk};
use super::manifest::Descriptor;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;
use steersman_domain::ImageReference;
use steersman_domain::ports::{HeldImage, ImageError};

/// Reads an archive as [`LocalImages::load`](super::LocalImages::load) does, but only writes each blob to the file
/// `blobs/DIGITS` of an empty directory. The layers are uncompressed, so that their digests depend on no builder. Blocks.
///
/// # Errors
/// When the archive is invalid or has an image without a name, or the disk is full.
pub fn spool_archive(
    archive: Box<dyn Read + Send>,
    name: Option<&ImageReference>,
    directory: &Path,
) -> Result<Vec<HeldImage>, ImageError> {
    let disk = Disk::for_blobs(directory)
        .map_err(|error| ImageError::Unavailable(format!("cannot use {}: {error}", directory.display())))?;
    let mut images = Vec::new();
    for mut record in archive::read(&disk, archive, name)? {
        let layers = disk.config(&record.image.id)?.layers_of(&record.manifest)?;
        let plain = layers.iter().map(|(layer, diff_id)| uncompressed(&disk, layer, diff_id));
        record.manifest.layers = plain.collect::<Result<_, _>>()?;
        images.push(describe(record));
    }
    Ok(images)
}

/// Returns the blob with the content of a layer, and writes it unless the archive has it.
fn uncompressed(disk: &Disk, layer: &Descriptor, diff_id: &str) -> Result<Descriptor, ImageError> {
    let path = disk.path(BLOBS, diff_id);
    if !path.exists() {
        let invalid = |reason: String| ImageError::Invalid(format!("invalid layer {}: {reason}", layer.digest));
        let blob = File::open(disk.path(BLOBS, &layer.digest))
            .map_err(|_| invalid("the layer is missing from the archive".into()))?;
        let mut content = Hashed::new(File::create(&path).map_err(|error| disk.failed(error))?);
        let copied = decompress(blob).and_then(|mut plain| io::copy(&mut plain, &mut content));
        copied.map_err(|error| invalid(format!("failed to decompress the layer: {error}")))?;
        if content.digest() != diff_id {
            return Err(invalid(format!(
                "its content has the digest {}, but the image expects {diff_id}",
                content.digest()
            )));
        }
    }
    let size = fs::metadata(path).map_err(|error| disk.failed(error))?.len();
    Ok(Descriptor { digest: diff_id.to_owned(), size, ..Descriptor::default() })
}
