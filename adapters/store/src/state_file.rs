//! Text format of a saved state: all objects of a store at one revision, one line of JSON each,
//! ordered by key, between a header and a footer. The text can be read and compared, and imported
//! into any store. The checksum in the footer detects truncation and modification.

use crate::keys::{KeyError, KeyRing};
use bytes::{Bytes, BytesMut};
use serde::Deserialize;
use serde_json::value::RawValue;
use sha2::{Digest as _, Sha256};
use std::borrow::Cow;
use std::sync::Arc;
use steersman_domain::ports::ListPage;
use steersman_domain::{Key, Object, Revision, Stored, StoredKey, Str, Time};

/// Version of the format.
const FORMAT: u32 = 1;

/// Approximate chunk size in bytes, so that a large store is never in memory twice.
const CHUNK_BYTES: usize = 64 * 1024;

/// Errors that make a saved state unusable.
#[derive(Debug, thiserror::Error)]
pub enum StateFileError {
    /// The text is not a saved state.
    #[error("this is not a state saved by `steer state save`: {0}")]
    Foreign(String),
    /// The state was written by a newer version.
    #[error(
        "this state has format {found}, but this version supports at most {FORMAT}: use the version that wrote it, or \
            a newer one"
    )]
    Newer {
        /// Format of the state.
        found: u32,
    },
    /// The footer is missing.
    #[error("this state is truncated: the last line with the checksum is missing; save it again")]
    Cut,
    /// The checksum does not match.
    #[error("this state was modified or damaged: its checksum is {found} instead of {expected}; use another copy")]
    Altered {
        /// Computed checksum.
        found: String,
        /// Checksum in the footer.
        expected: String,
    },
    /// Invalid line.
    #[error("line {line} of this state: {what}")]
    Line {
        /// Line number, from 1.
        line: usize,
        /// Description of the error.
        what: String,
    },
    /// Its Secrets cannot be decrypted.
    #[error(transparent)]
    Keys(#[from] KeyError),
}

/// The header line.
#[derive(Deserialize)]
struct Header {
    steersman: String,
    format: u32,
    revision: u64,
    time: Time,
    objects: usize,
}

/// The footer line.
#[derive(Deserialize)]
struct Footer {
    sha256: String,
}

/// An object line.
#[derive(Deserialize)]
struct Line {
    kind: String,
    namespace: String,
    name: String,
    revision: u64,
    #[serde(default)]
    by: Str,
    object: Box<RawValue>,
}

/// Writer that returns the text in chunks.
pub struct StateText {
    header: Option<String>,
    items: std::vec::IntoIter<Arc<Stored>>,
    /// Keys that encrypt Secrets; `None`: Secrets are in plain text.
    keys: Option<KeyRing>,
    checksum: Option<Sha256>,
}

impl std::fmt::Debug for StateText {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StateText").field("left", &self.items.len()).finish_non_exhaustive()
    }
}

impl StateText {
    /// Creates the text for a page with all objects, at this time. Without keys, Secrets are in
    /// plain text.
    ///
    /// # Errors
    /// If there are no keys yet and none can be created.
    pub fn new(page: ListPage, time: Time, keys: Option<KeyRing>) -> Result<Self, KeyError> {
        keys.as_ref().map(KeyRing::ready).transpose()?;
        let revision = page.revision;
        let objects = page.items.len();
        let header = format!(
            "{{\"steersman\":\"state\",\"format\":{FORMAT},\"revision\":{revision},\"time\":\"{time}\",\"objects\":{objects}}}\n"
        );
        Ok(StateText { header: Some(header), items: page.items.into_iter(), keys, checksum: Some(Sha256::new()) })
    }

    fn line(&self, stored: &Stored, into: &mut BytesMut) {
        let text = |value: &str| serde_json::to_string(value).expect("strings always serialize to JSON");
        let StoredKey { kind, namespace, name } = StoredKey::of(&stored.key);
        let header = format!(
            "{{\"kind\":\"{kind}\",\"namespace\":{},\"name\":{},\"revision\":{},\"by\":{},\"object\":",
            text(namespace),
            text(&name),
            stored.revision,
            text(&stored.by)
        );
        into.extend_from_slice(header.as_bytes());
        // Not the shared cached JSON, which would stay in memory.
        let json = Bytes::from(stored.object.encode());
        into.extend_from_slice(
            &self.keys.as_ref().map_or_else(|| json.clone(), |keys| keys.seal(&stored.key, json.clone())),
        );
        into.extend_from_slice(b"}\n");
    }
}

impl Iterator for StateText {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        let mut checksum = self.checksum.take()?;
        let mut chunk = BytesMut::with_capacity(CHUNK_BYTES + 4096);
        chunk.extend_from_slice(self.header.take().unwrap_or_default().as_bytes());
        while chunk.len() < CHUNK_BYTES {
            let Some(stored) = self.items.next() else {
                checksum.update(&chunk);
                chunk
                    .extend_from_slice(format!("{{\"sha256\":\"{}\"}}\n", hex::encode(checksum.finalize())).as_bytes());
                return Some(chunk.freeze());
            };
            self.line(&stored, &mut chunk);
        }
        checksum.update(&chunk);
        self.checksum = Some(checksum);
        Some(chunk.freeze())
    }
}

/// A saved object.
#[derive(Clone, Debug)]
pub struct SavedObject {
    /// Key of the object.
    pub key: Key,
    /// Revision of its last change.
    pub revision: Revision,
    /// Author of the last change, if known.
    pub by: Str,
    written: Box<RawValue>,
}

impl SavedObject {
    /// Returns whether the object is encrypted.
    pub fn is_encrypted(&self) -> bool {
        self.written.get().starts_with('"')
    }

    /// Returns the JSON value; a string if the object is encrypted.
    ///
    /// # Errors
    /// Never for objects from a saved state.
    pub fn value(&self) -> Result<serde_json::Value, serde_json::Error> {
        serde_json::from_str(self.written.get())
    }

    /// Returns the JSON text.
    ///
    /// # Errors
    /// If it is encrypted with a key that is not in the ring.
    pub fn json(&self, keys: &KeyRing) -> Result<Cow<'_, [u8]>, KeyError> {
        keys.unseal(&self.key, self.written.get().as_bytes())
    }

    /// Decrypts and decodes the object.
    pub(crate) fn stored(&self, keys: &KeyRing) -> Result<Stored, StateFileError> {
        let invalid = |reason: String| StateFileError::Foreign(format!("{}: {reason}", self.key));
        let object = Object::decode(self.key.kind, &self.json(keys)?).map_err(|error| invalid(error.to_string()))?;
        Ok(Stored::new(self.key.clone(), self.revision, object).written_by(&self.by))
    }
}

/// A parsed saved state: all objects of a cluster at one revision.
#[derive(Clone, Debug)]
pub struct StateFile {
    /// Revision of the state.
    pub revision: Revision,
    /// Time of the revision.
    pub time: Time,
    /// Objects, ordered by key.
    pub objects: Vec<SavedObject>,
}

impl StateFile {
    /// Parses and verifies a text.
    ///
    /// # Errors
    /// The reason why the text is rejected.
    pub fn read(text: &str) -> Result<Self, StateFileError> {
        let foreign = |reason: &str| StateFileError::Foreign(reason.to_owned());
        let first = text.lines().next().ok_or_else(|| foreign("it is empty"))?;
        let header: Header = serde_json::from_str(first).map_err(|_| foreign("the header is invalid"))?;
        if header.steersman != "state" || header.format == 0 {
            return Err(foreign("the header is invalid"));
        }
        if header.format > FORMAT {
            return Err(StateFileError::Newer { found: header.format });
        }
        let (body, footer) =
            text.strip_suffix('\n').and_then(|text| text.rsplit_once('\n')).ok_or(StateFileError::Cut)?;
        let Footer { sha256: expected } = serde_json::from_str(footer).map_err(|_| StateFileError::Cut)?;
        let mut checksum = Sha256::new();
        checksum.update(&text.as_bytes()[..=body.len()]);
        let found = hex::encode(checksum.finalize());
        if found != expected {
            return Err(StateFileError::Altered { found, expected });
        }
        Self::of_lines(body)
    }

    /// Parses the lines of a text without its footer, which is already verified or not needed.
    ///
    /// # Errors
    /// The reason why the lines are rejected.
    pub fn of_lines(body: &str) -> Result<Self, StateFileError> {
        let foreign = |reason: &str| StateFileError::Foreign(reason.to_owned());
        let first = body.lines().next().unwrap_or_default();
        let header: Header = serde_json::from_str(first).map_err(|_| foreign("the header is invalid"))?;
        let objects: Vec<SavedObject> =
            (2..).zip(body.lines().skip(1)).map(|(line, text)| parse_object(line, text)).collect::<Result<_, _>>()?;
        if objects.len() != header.objects {
            return Err(foreign(&format!(
                "it contains {} objects, but its header says {}",
                objects.len(),
                header.objects
            )));
        }
        Ok(StateFile { revision: Revision(header.revision), time: header.time, objects })
    }
}

fn parse_object(line: usize, text: &str) -> Result<SavedObject, StateFileError> {
    let invalid = |reason: String| StateFileError::Line { line, what: reason };
    let read: Line = serde_json::from_str(text).map_err(|error| invalid(error.to_string()))?;
    let key = StoredKey::parse(&read.kind, &read.namespace, &read.name);
    let key = key.ok_or_else(|| invalid(format!("unknown kind {:?}", read.kind)))?;
    Ok(SavedObject { key, revision: Revision(read.revision), by: read.by, written: read.object })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{InitialState, MemoryStore};
    use steersman_domain::ports::{ListQuery, Op, Store as _, Txn};
    use steersman_domain::{ConfigMap, Kind, ObjectMeta, Resource as _, Secret};

    /// Returns a text with enough objects for several chunks, one of them a Secret.
    async fn text(keys: Option<KeyRing>) -> (String, ListPage) {
        let store = MemoryStore::new();
        let metadata = |name: &str| ObjectMeta { name: name.into(), namespace: "ns".into(), ..ObjectMeta::default() };
        let data = || [("k", "Y2FuYXJ5".into())].into_iter().collect();
        let secret = Secret { metadata: metadata("a"), data: data(), ..Secret::default() };
        let mut ops = vec![Op::Put(secret.key(), Secret::into_object(Arc::new(secret)))];
        ops.extend((0..1000).map(|number| {
            let map = ConfigMap { metadata: metadata(&number.to_string()), data: data(), ..ConfigMap::default() };
            Op::Put(map.key(), ConfigMap::into_object(Arc::new(map)))
        }));
        let txn = Txn { preconditions: Vec::new(), ops, at: Time::from_secs(9), by: "me".into() };
        store.commit(vec![txn]).await.expect("in memory");
        let page = store.list(ListQuery::default()).await.expect("in memory");
        let pieces: Vec<Bytes> = StateText::new(page.clone(), Time::from_secs(9), keys).expect("writable").collect();
        assert!(pieces.len() > 1);
        (String::from_utf8(pieces.concat()).expect("text"), page)
    }

    #[tokio::test]
    async fn saved_state_round_trips() {
        let dir = tempfile::tempdir().expect("a directory");
        let keys = KeyRing::open(dir.path().join("keys")).expect("readable");
        for given in [None, Some(keys.clone())] {
            let encrypted = given.is_some();
            let (text, page) = text(given).await;
            let state = StateFile::read(&text).expect("whole");
            let secret = state.objects.iter().find(|object| object.key.kind == Kind::Secret).expect("it is there");
            assert_eq!(secret.is_encrypted(), encrypted);
            let InitialState(restored) = state.beginning(&keys).expect("its keys");
            let fields = |stored: &Arc<Stored>| (stored.key.clone(), stored.revision, stored.object.clone());
            assert!(restored.current.objects().map(fields).eq(page.items.iter().map(fields)));
            assert!(restored.current.revision.0 > page.revision.0 + 1_000_000, "no client has seen such a revision");
        }
        let (text, _) = text(Some(keys)).await;
        let others = KeyRing::open(dir.path().join("others")).expect("readable");
        let refused = StateFile::read(&text).expect("whole").beginning(&others).expect_err("other keys");
        assert!(matches!(refused, StateFileError::Keys(KeyError::Missing { .. })), "{refused}");
    }

    #[tokio::test]
    async fn modified_state_is_rejected_with_a_reason() {
        let (text, _) = text(None).await;
        let refused = |text: &str, expected: &str| {
            let message = StateFile::read(text).expect_err(expected).to_string();
            assert!(message.contains(expected), "{message}");
        };
        refused("", "it is empty");
        refused("kind: Pod\n", "not a state saved by `steer state save`");
        refused(&text[..text.len() / 2], "is truncated");
        refused(&text[..text.len() - 1], "is truncated");
        refused(&text.replacen("Y2FuYXJ5", "Y2FuYXJ6", 1), "modified or damaged");
        refused(&text.replacen("\"format\":1", "\"format\":2", 1), "has format 2, but this version supports at most 1");
        let whole_lines: String = text.lines().take(5).map(|line| format!("{line}\n")).collect();
        refused(&whole_lines, "is truncated");
    }
}
