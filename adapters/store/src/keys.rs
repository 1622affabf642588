//! Encryption at rest. Secrets are encrypted before any store writes them. The keys are in a
//! separate file, the key ring: the first one encrypts, the others only decrypt older data.
//! Ciphertext is stored as a JSON string in place of the object's JSON, so every storage format
//! supports it. Other kinds are not encrypted and have no overhead.

#[cfg_attr(not(feature = "encryption"), path = "keys/no_cipher.rs")]
mod cipher;

use crate::whole_file::write_whole;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use cipher::Cipher;
use parking_lot::{Mutex, RwLock};
use sha2::{Digest as _, Sha256};
use std::borrow::Cow;
use std::fs;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use steersman_domain::{Key, Kind};

/// Length of a key in bytes.
const KEY_BYTES: usize = 32;

/// Prefix of an encrypted object: the opening quote, a tag, and the format version. The key ID and
/// the base64 data follow.
const SEALED_PREFIX: &str = "\"sealed:1:";

/// Header of the key file.
const FILE_HEADER: &str = "\
# Encryption keys of Secrets: 32 random bytes each, as base64. The first encrypts; the others decrypt older data.
# Secrets cannot be read without this file. Back it up separately from the data.
";

/// Errors of encryption keys and of decryption.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    /// The file cannot be read or written.
    #[error("failed to read or write the encryption key file {path}: {source}")]
    Io {
        /// Path of the file.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// The key from another server is invalid.
    #[error("invalid encryption key: expected 32 random bytes encoded as base64")]
    NoKey,
    /// A line of the file is not a key.
    #[error("encryption key file {path}: invalid key on line {line}: expected 32 random bytes encoded as base64")]
    Malformed {
        /// Path of the file.
        path: PathBuf,
        /// Line number, from 1.
        line: usize,
    },
    /// Secrets are encrypted with a key that is missing in the file.
    #[error(
        "Secrets are encrypted with the key {id}, which is missing from {path}: restore the key file of this store \
         (if servers share the store, copy it from another server), or set its path with --encryption-keys"
    )]
    Missing {
        /// ID of the key.
        id: String,
        /// Path of the file.
        path: PathBuf,
    },
    /// The ciphertext was modified, or belongs to another object.
    #[error("cannot decrypt {0}: the ciphertext was modified, or belongs to another object")]
    Altered(Key),
}

/// An encryption key.
#[derive(Clone)]
struct SealingKey {
    /// Derived from the key itself, so that an ID identifies exactly one key.
    id: String,
    text: String,
    cipher: Cipher,
}

impl SealingKey {
    /// Returns a random key for the file at `path`.
    fn new(path: &Path) -> Result<Self, KeyError> {
        let bytes = cipher::random::<KEY_BYTES>().map_err(|source| KeyError::Io { path: path.to_owned(), source })?;
        Self::read(&STANDARD.encode(bytes)).ok_or(KeyError::NoKey)
    }

    fn read(text: &str) -> Option<Self> {
        let bytes = STANDARD.decode(text).ok().filter(|bytes| bytes.len() == KEY_BYTES)?;
        let digest = Sha256::digest([b"steersman key id ", &bytes[..]].concat());
        let id = hex::encode(&digest[..6]);
        Some(SealingKey { id, text: text.to_owned(), cipher: Cipher::new(&bytes)? })
    }
}

fn associated_data(key: &Key) -> String {
    format!("{}\n{}\n{}", key.kind.info().kind, key.namespace, key.name)
}

/// Encryption keys of a store, from a file with one key per line. The first one encrypts. Clones
/// share the ring.
#[derive(Clone)]
pub struct KeyRing(Arc<Ring>);

struct Ring {
    path: PathBuf,
    /// The first one encrypts. This is the first key in the file, unless the servers that share a
    /// store have agreed on another.
    keys: RwLock<Arc<[SealingKey]>>,
    /// Held while the file is changed.
    file: Mutex<()>,
}

impl std::fmt::Debug for KeyRing {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeyRing").field("path", &self.0.path).finish_non_exhaustive()
    }
}

fn read(path: &Path) -> Result<Vec<SealingKey>, KeyError> {
    let text = match fs::read_to_string(path) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        Err(source) => return Err(KeyError::Io { path: path.to_owned(), source }),
    };
    let lines = (1..).zip(text.lines().map(|line| line.split('#').next().unwrap_or_default().trim()));
    let lines = lines.filter(|(_, line)| !line.is_empty());
    lines
        .map(|(line, text)| SealingKey::read(text).ok_or(KeyError::Malformed { path: path.to_owned(), line }))
        .collect()
}

/// Atomically writes a file with these keys.
fn write(path: &Path, keys: &[SealingKey]) -> Result<(), KeyError> {
    let lines = keys.iter().map(|key| format!("{}\n", key.text));
    let text: String = std::iter::once(FILE_HEADER.to_owned()).chain(lines).collect();
    let written = match fs::metadata(path) {
        Ok(metadata) if !metadata.is_file() => Err(io::Error::other("not a regular file, so the key would be lost")),
        // It also syncs the directory, so that encrypted data never outlives its key.
        Ok(_) | Err(_) => write_whole(path, |file| file.write_all(text.as_bytes())),
    };
    written.map_err(|source| KeyError::Io { path: path.to_owned(), source })
}

/// Inserts a key before the existing ones in a file.
fn prepend_key(path: &Path, key: SealingKey, before: Vec<SealingKey>) -> Result<Vec<SealingKey>, KeyError> {
    let all: Vec<SealingKey> = std::iter::once(key).chain(before).collect();
    write(path, &all).map(|()| all)
}

impl KeyRing {
    /// Default name of the key file, in a data directory or beside a store's file.
    pub const FILE: &str = "encryption.keys";

    /// Opens the key ring in a file. If the file is missing, the first store without encrypted data
    /// creates it.
    ///
    /// # Errors
    /// If the file cannot be read, or a line is not a key.
    pub fn open(path: impl Into<PathBuf>) -> Result<Self, KeyError> {
        let path = path.into();
        let keys = RwLock::new(read(&path)?.into());
        Ok(KeyRing(Arc::new(Ring { path, keys, file: Mutex::default() })))
    }

    /// Opens the key ring beside a store's file: `encryption.keys` in the same directory.
    ///
    /// # Errors
    /// As [`KeyRing::open`].
    pub fn beside(store: &Path) -> Result<Self, KeyError> {
        Self::open(store.with_file_name(Self::FILE))
    }

    /// Returns the path of the key file.
    pub fn path(&self) -> &Path {
        &self.0.path
    }

    fn keys(&self) -> Arc<[SealingKey]> {
        self.0.keys.read().clone()
    }

    /// Replaces the keys in memory. The key with ID `active_id` encrypts from now on if it is among
    /// them. Returns the ID of the key that does.
    fn set_keys(&self, mut keys: Vec<SealingKey>, active_id: &str) -> String {
        if let Some(at) = keys.iter().position(|key| key.id == active_id) {
            keys[..=at].rotate_right(1);
        }
        let first = keys.first().map(|key| key.id.clone()).unwrap_or_default();
        *self.0.keys.write() = keys.into();
        first
    }

    /// Returns the ID of the key that encrypts, or an empty string if there is none.
    pub(crate) fn active_id(&self) -> String {
        self.keys().first().map(|key| key.id.clone()).unwrap_or_default()
    }

    /// Returns the ID of the key that encrypts, and creates one if there is none.
    ///
    /// # Errors
    /// If the file cannot be read or written.
    pub fn ready(&self) -> Result<String, KeyError> {
        let first = self.active_id();
        if !first.is_empty() {
            return Ok(first);
        }
        let _guard = self.0.file.lock();
        // Another store may have created it in the meantime.
        let on_disk = read(&self.0.path)?;
        Ok(self.set_keys(
            if on_disk.is_empty() {
                prepend_key(&self.0.path, SealingKey::new(&self.0.path)?, on_disk)?
            } else {
                on_disk
            },
            "",
        ))
    }

    /// Returns the text of the next encryption key: the first one in the file if it was added by
    /// hand, otherwise a new one. It is not in use yet. All servers that share the store must first
    /// [`learn`](KeyRing::learn) it, or activate it with [`KeyRing::put_first`].
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn next(&self) -> Result<String, KeyError> {
        // During a rotation, the file is ahead of the keys in memory.
        let _guard = self.0.file.lock();
        let active_id = self.active_id();
        let on_disk = read(&self.0.path)?;
        let waiting = on_disk.into_iter().next().filter(|key| key.id != active_id);
        Ok(waiting.map_or_else(|| SealingKey::new(&self.0.path), Ok)?.text)
    }

    /// Stores the next encryption key. Until it is activated, it only decrypts.
    ///
    /// # Errors
    /// If the key is invalid, or the file cannot be read or written.
    pub fn learn(&self, key: &str) -> Result<(), KeyError> {
        let new_key = SealingKey::read(key).ok_or(KeyError::NoKey)?;
        let _guard = self.0.file.lock();
        let mut on_disk = read(&self.0.path)?;
        if on_disk.iter().all(|key| key.id != new_key.id) {
            on_disk = prepend_key(&self.0.path, new_key, on_disk)?;
        }
        self.set_keys(on_disk, &self.active_id());
        Ok(())
    }

    /// Encrypts with this key from now on. The other keys stay.
    ///
    /// # Errors
    /// If the key is invalid, or the file cannot be written.
    pub fn put_first(&self, key: &str) -> Result<(), KeyError> {
        let new_key = SealingKey::read(key).ok_or(KeyError::NoKey)?;
        let _guard = self.0.file.lock();
        let mut on_disk = read(&self.0.path)?;
        on_disk.retain(|known| known.id != new_key.id);
        let on_disk = prepend_key(&self.0.path, new_key, on_disk)?;
        self.set_keys(on_disk, "");
        Ok(())
    }

    /// Returns the ID of the next key, and stores the key in the file.
    pub(crate) fn next_id(&self) -> Result<String, KeyError> {
        let next = self.next()?;
        self.learn(&next)?;
        SealingKey::read(&next).map(|next| next.id).ok_or(KeyError::NoKey)
    }

    /// Activates the next key and returns its ID.
    pub(crate) fn rotate(&self) -> Result<String, KeyError> {
        let next = self.next_id()?;
        self.activate(&next)?;
        Ok(next)
    }

    /// Encrypts with the key of this ID from now on, and moves it to the first line of the file,
    /// from which the next rotation starts.
    pub(crate) fn activate(&self, id: &str) -> Result<(), KeyError> {
        if self.active_id() == id {
            return Ok(());
        }
        self.check_key(id)?;
        let _guard = self.0.file.lock();
        self.set_keys(self.keys().to_vec(), id);
        if read(&self.0.path)?.first().is_none_or(|first| first.id != id) {
            // If the file is managed by others, it stays as they wrote it.
            let _ignored = write(&self.0.path, &self.keys());
        }
        Ok(())
    }

    /// Returns an error if the key with this ID is missing. Reloads the file first, since the key
    /// may have been added.
    pub(crate) fn check_key(&self, id: &str) -> Result<(), KeyError> {
        let has = |keys: &[SealingKey]| keys.iter().any(|key| key.id == id);
        if has(&self.keys()) {
            return Ok(());
        }
        let on_disk = read(&self.0.path)?;
        if !has(&on_disk) {
            return Err(KeyError::Missing { id: id.to_owned(), path: self.0.path.clone() });
        }
        self.set_keys(on_disk, &self.active_id());
        Ok(())
    }

    /// Returns the JSON of an object in its stored form: encrypted if it is a Secret.
    ///
    /// # Panics
    /// If [`KeyRing::ready`] was never called.
    pub fn seal(&self, key: &Key, json: Bytes) -> Bytes {
        if key.kind != Kind::Secret {
            return json;
        }
        let keys = self.keys();
        let first = keys.first().expect("stores call `ready` before they write");
        let sealed = first.cipher.seal(&associated_data(key), &json);
        Bytes::from(format!("{SEALED_PREFIX}{}:{}\"", first.id, STANDARD.encode(sealed)))
    }

    /// Returns the JSON of an object from its stored form.
    ///
    /// # Errors
    /// If its key is missing, or the ciphertext was modified.
    pub fn unseal<'a>(&self, key: &Key, written: &'a [u8]) -> Result<Cow<'a, [u8]>, KeyError> {
        let Some(rest) = written.strip_prefix(SEALED_PREFIX.as_bytes()) else { return Ok(Cow::Borrowed(written)) };
        let altered = || KeyError::Altered(key.clone());
        let rest = std::str::from_utf8(rest).ok().and_then(|rest| rest.strip_suffix('"')).ok_or_else(altered)?;
        let (id, text) = rest.split_once(':').ok_or_else(altered)?;
        self.check_key(id)?;
        let bytes = STANDARD.decode(text).map_err(|_| altered())?;
        let keys = self.keys();
        let sealing_key = keys.iter().find(|key| key.id == id).ok_or_else(altered)?;
        sealing_key.cipher.open(&associated_data(key), &bytes).map(Cow::Owned).ok_or_else(altered)
    }

    /// Returns whether the stored form uses the current key, if it needs one.
    #[cfg(any(test, feature = "sql"))]
    pub(crate) fn is_current(&self, kind: Kind, written: &[u8]) -> bool {
        let uses_active_key = |keys: &[SealingKey]| {
            let rest = written.strip_prefix(SEALED_PREFIX.as_bytes());
            rest.zip(keys.first()).is_some_and(|(rest, first)| rest.starts_with(first.id.as_bytes()))
        };
        kind != Kind::Secret || uses_active_key(&self.keys())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt as _;

    const JSON: &[u8] = br#"{"data":{"password":"Y2FuYXJ5"}}"#;

    fn secret(name: &str) -> Key {
        Key::new(Kind::Secret, "ns", name)
    }

    fn ring(dir: &tempfile::TempDir) -> KeyRing {
        let ring = KeyRing::open(dir.path().join("keys")).expect("readable");
        ring.ready().expect("writable");
        ring
    }

    #[test]
    fn a_key_file_that_is_a_link_stays_one() {
        let dir = tempfile::tempdir().expect("a folder");
        std::os::unix::fs::symlink("elsewhere", dir.path().join("keys")).expect("linked");
        ring(&dir);
        assert!(dir.path().join("keys").is_symlink() && dir.path().join("elsewhere").is_file());
    }

    #[test]
    fn ciphertext_decrypts_only_under_its_own_name() {
        let dir = tempfile::tempdir().expect("a directory");
        let ring = ring(&dir);
        let sealed = ring.seal(&secret("a"), Bytes::from_static(JSON));
        assert!(!sealed.windows(8).any(|some| some == b"Y2FuYXJ5"));
        assert!(serde_json::from_slice::<String>(&sealed).is_ok(), "it can stand in JSON");
        assert_eq!(&*ring.unseal(&secret("a"), &sealed).expect("its own"), JSON);
        assert!(matches!(ring.unseal(&secret("b"), &sealed), Err(KeyError::Altered(_))));
        let mut altered = sealed.to_vec();
        let last = altered.len() - 9;
        altered[last] = if altered[last] == b'A' { b'B' } else { b'A' };
        assert!(matches!(ring.unseal(&secret("a"), &altered), Err(KeyError::Altered(_))));
        assert_ne!(sealed, ring.seal(&secret("a"), Bytes::from_static(JSON)), "equal objects do not look equal");
    }

    #[test]
    fn other_kinds_are_left_as_they_are() {
        let dir = tempfile::tempdir().expect("a directory");
        let ring = ring(&dir);
        let map = Key::new(Kind::ConfigMap, "ns", "a");
        let json = Bytes::from_static(JSON);
        assert_eq!(ring.seal(&map, json.clone()).as_ptr(), json.as_ptr(), "not even copied");
        assert!(matches!(ring.unseal(&map, JSON), Ok(Cow::Borrowed(_))));
        assert!(ring.is_current(Kind::ConfigMap, JSON) && !ring.is_current(Kind::Secret, JSON));
    }

    #[test]
    fn rotation_prepends_a_key_and_older_keys_still_decrypt() {
        let dir = tempfile::tempdir().expect("a directory");
        let ring = ring(&dir);
        let mode = fs::metadata(ring.path()).expect("made").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        let old = ring.seal(&secret("a"), Bytes::from_static(JSON));
        let another = KeyRing::open(ring.path()).expect("readable");
        ring.rotate().expect("writable");
        let new = ring.seal(&secret("a"), Bytes::from_static(JSON));
        assert!(ring.is_current(Kind::Secret, &new) && !ring.is_current(Kind::Secret, &old));
        for ring in [&ring, &another, &KeyRing::open(ring.path()).expect("readable")] {
            for sealed in [&old, &new] {
                assert_eq!(&*ring.unseal(&secret("a"), sealed).expect("both are there"), JSON);
            }
        }
        // A key that was added by hand is used unchanged.
        let text = fs::read_to_string(ring.path()).expect("readable");
        fs::write(ring.path(), format!("{}  # mine\n{text}", STANDARD.encode([7; 32]))).expect("writable");
        ring.rotate().expect("readable");
        assert_eq!(ring.keys().len(), 3);
    }

    #[test]
    fn servers_give_each_other_the_next_key_before_it_encrypts() {
        let dir = tempfile::tempdir().expect("a directory");
        let ring = ring(&dir);
        fs::copy(ring.path(), dir.path().join("other")).expect("copied");
        let other = KeyRing::open(dir.path().join("other")).expect("readable");
        let former = ring.ready().expect("there");
        let next = ring.next().expect("readable");
        [&ring, &other, &other].into_iter().for_each(|ring| ring.learn(&next).expect("a key"));
        assert_eq!(ring.next().expect("readable"), next, "a second call returns the same key");
        assert!([&ring, &other].iter().all(|ring| ring.active_id() == former), "it encrypts nothing yet");
        let id = ring.rotate().expect("readable");
        let sealed = ring.seal(&secret("a"), Bytes::from_static(JSON));
        assert_eq!(&*other.unseal(&secret("a"), &sealed).expect("it was given"), JSON);
        other.activate(&id).expect("it was given");
        let files = [&ring, &other].map(|ring| fs::read_to_string(ring.path()).expect("readable"));
        assert_eq!(files[0], files[1]);
        // After servers have agreed on a key, its position in the file does not make it the next
        // one.
        let text: String = files[0].lines().rev().map(|line| format!("{line}\n")).collect();
        fs::write(other.path(), text).expect("writable");
        let again = KeyRing::open(other.path()).expect("readable");
        again.activate(&id).expect("there");
        assert_eq!(fs::read_to_string(other.path()).expect("readable"), files[0]);
        assert!(matches!(other.learn("short"), Err(KeyError::NoKey)));
    }

    #[test]
    fn errors_identify_missing_and_invalid_keys() {
        let dir = tempfile::tempdir().expect("a directory");
        let sealed = ring(&dir).seal(&secret("a"), Bytes::from_static(JSON));
        let other = KeyRing::open(dir.path().join("other")).expect("there is none yet");
        let message = other.unseal(&secret("a"), &sealed).expect_err("it has no key").to_string();
        assert!(message.contains("which is missing from") && message.contains("--encryption-keys"), "{message}");
        assert!(!other.path().exists(), "nothing was made in its place");
        fs::write(other.path(), "# mine\n\nnonsense\n").expect("writable");
        let message = KeyRing::open(other.path()).expect_err("no key").to_string();
        assert!(message.contains("invalid key on line 3"), "{message}");
    }
}
