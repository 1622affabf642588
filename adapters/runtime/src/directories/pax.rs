//! The parts of an archive that a plain tar header cannot hold: fractions of seconds, extended attributes and holes.
//! They are PAX records as GNU tar and libarchive write them.
//!
//! The crate `tar` takes every line break for the end of a record. So no record has one within it.

use super::attributes::{Attributes, Extended, Stamp};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD_NO_PAD;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use tar::Entry;

const MODIFIED: &str = "mtime";
/// The beginning of the record of an extended attribute, whose name and value follow as they are.
const PLAIN_ATTRIBUTE: &str = "SCHILY.xattr.";
/// The same with a percent-encoded name and a value in Base64. GNU tar does not read this form.
const ENCODED_ATTRIBUTE: &str = "LIBARCHIVE.xattr.";
const REAL_SIZE: &str = "GNU.sparse.realsize";
/// The directory that the header of a sparse file has in its path. A program that does not know the format then cannot
/// take the map and the data for the content of the file.
const SPARSE_DIRECTORY: &str = "GNUSparseFile.0";

/// A name and a value.
pub(super) type Record = (String, Vec<u8>);

/// Returns the records for the time and the extended attributes of a file.
pub(super) fn records_of(attributes: &Attributes) -> Vec<Record> {
    let mut records = Vec::new();
    match attributes.modified {
        Stamp { secs: ..0, .. } => records.push((MODIFIED.into(), attributes.modified.secs.to_string().into())),
        Stamp { nanos: 0, .. } => {}
        Stamp { secs, nanos } => records.push((MODIFIED.into(), format!("{secs}.{nanos:09}").into())),
    }
    for Extended { name, value } in &attributes.extended {
        let is_plain = name.iter().all(|byte| byte.is_ascii_graphic() && !b"=%".contains(byte));
        records.push(if is_plain && !value.contains(&b'\n') {
            (format!("{PLAIN_ATTRIBUTE}{}", String::from_utf8_lossy(name)), value.clone())
        } else {
            let name = percent_encode(name, NON_ALPHANUMERIC);
            (format!("{ENCODED_ATTRIBUTE}{name}"), BASE64_STANDARD_NO_PAD.encode(value).into())
        });
    }
    records
}

/// Returns the records that mark a file as sparse in the format 1.0, and the path for its header.
pub(super) fn sparse_records(path: &Path, size: u64) -> (Vec<Record>, PathBuf) {
    let mut records = vec![
        ("GNU.sparse.major".into(), "1".into()),
        ("GNU.sparse.minor".into(), "0".into()),
        (REAL_SIZE.into(), size.to_string().into()),
    ];
    let name = path.as_os_str().as_bytes();
    if !name.contains(&b'\n') {
        records.push(("GNU.sparse.name".into(), name.to_vec()));
    }
    (records, path.with_file_name(SPARSE_DIRECTORY).join(path.file_name().unwrap_or_default()))
}

/// Reverses the path of [`sparse_records`].
pub(super) fn sparse_path(path: &Path) -> Option<PathBuf> {
    let directory = path.parent().filter(|directory| directory.ends_with(SPARSE_DIRECTORY))?;
    Some(directory.with_file_name(path.file_name()?))
}

/// The records of an entry.
#[derive(Debug, Default)]
pub(super) struct Extensions {
    pub(super) modified: Option<Stamp>,
    pub(super) extended: Vec<Extended>,
    /// The size of a sparse file.
    pub(super) real_size: Option<u64>,
}

impl Extensions {
    pub(super) fn of(entry: &mut Entry<'_, impl Read>) -> io::Result<Self> {
        let mut found = Extensions::default();
        for record in entry.pax_extensions()?.into_iter().flatten() {
            let record = record?;
            let key = record.key().map_err(io::Error::other)?;
            found
                .add(key, record.value_bytes())
                .ok_or_else(|| io::Error::other(format!("the archive has an invalid PAX record {key}")))?;
        }
        Ok(found)
    }

    fn add(&mut self, key: &str, value: &[u8]) -> Option<()> {
        if let Some(name) = key.strip_prefix(PLAIN_ATTRIBUTE) {
            self.extended.push(Extended { name: name.into(), value: value.to_vec() });
        } else if let Some(name) = key.strip_prefix(ENCODED_ATTRIBUTE) {
            let value = BASE64_STANDARD_NO_PAD.decode(value).ok()?;
            self.extended.push(Extended { name: percent_decode_str(name).collect(), value });
        } else if key == MODIFIED {
            let text = str::from_utf8(value).ok()?;
            let (secs, fraction) = text.split_once('.').unwrap_or((text, ""));
            let nanos: u32 = format!("{fraction:0<9}").get(..9)?.parse().ok()?;
            self.modified = Some(Stamp { secs: secs.parse().ok()?, nanos: nanos.into() });
        } else if key == REAL_SIZE {
            self.real_size = Some(str::from_utf8(value).ok()?.parse().ok()?);
        }
        Some(())
    }
}
