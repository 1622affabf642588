//! Restores the state of a replica from the lines of a snapshot.

use super::current_state::CurrentState;
use super::entry::{Entry, split_object};
use super::state::State;
use crate::keys::KeyRing;
use serde::Deserialize;
use steersman_domain::ports::{Op, Precondition, RequestId, Txn};
use steersman_domain::sharing::Sharing;
use steersman_domain::{Key, Object, Revision, Stored, Str, Time};

/// Version of the snapshot format, in the first line.
pub(super) const FORMAT: u32 = 1;

/// Fewer lines are decoded sooner than a thread has started.
const MIN_SHARED_LINES: usize = 64;

/// First line of a snapshot.
#[derive(Deserialize)]
struct Header {
    format: u32,
    /// Oldest readable revision, and its time in microseconds since the Unix epoch.
    oldest: u64,
    time: i64,
    term: u64,
    /// Newest revision.
    newest: u64,
    /// Number of objects at the oldest revision. One line for each follows, then one for each later
    /// change.
    objects: usize,
}

/// A change in the history.
#[derive(Deserialize)]
struct HistoryLine {
    time: i64,
    /// ID of the request, if this is its last change.
    request: Option<u64>,
    change: Entry,
}

/// A decoded line after the header.
struct Line {
    key: Key,
    /// `None`: a deletion.
    object: Option<Object>,
    by: Str,
    /// The time of a change; `None`: an object of the oldest revision.
    time: Option<Time>,
    request: Option<u64>,
}

/// Decodes lines, of which the first `objects` are objects and the others changes.
fn decode(lines: &[&[u8]], objects: usize, keys: Option<&KeyRing>) -> Result<Vec<Line>, String> {
    let mut decoded = Vec::with_capacity(lines.len());
    for (number, line) in lines.iter().enumerate() {
        let line = str::from_utf8(line).map_err(|error| error.to_string())?;
        let is_change = number >= objects;
        let (head, object) = split_object(line, if is_change { "}}" } else { "}" });
        let (entry, time, request) = if is_change {
            let HistoryLine { time, request, change } = read(head.as_bytes())?;
            (change, Some(Time::from_micros(time)), request)
        } else {
            (read::<Entry>(head.as_bytes())?, None, None)
        };
        let (key, object) = entry.read_with(object, keys).map_err(|error| error.to_string())?;
        decoded.push(Line { key, object, by: entry.by, time, request });
    }
    Ok(decoded)
}

/// Restores a state from the lines of a snapshot.
#[derive(Debug, Default)]
pub struct SnapshotReader {
    keys: Option<KeyRing>,
    pub(super) state: State,
    sharing: Sharing,
    /// Number of missing objects of the oldest revision; `None` before the first line.
    objects_left: Option<usize>,
    newest: Revision,
}

impl SnapshotReader {
    /// Creates a reader for a snapshot that was written with these keys or unencrypted.
    pub fn new(keys: Option<KeyRing>) -> Self {
        SnapshotReader { keys, ..SnapshotReader::default() }
    }

    /// Reads the next line.
    ///
    /// # Errors
    /// If the line is invalid.
    pub fn read_line(&mut self, line: &[u8]) -> Result<(), String> {
        self.read_lines(&[line])
    }

    /// Reads the next lines. If they are many, a second thread decodes the later ones.
    ///
    /// # Errors
    /// If a line is invalid.
    pub fn read_lines(&mut self, lines: &[&[u8]]) -> Result<(), String> {
        let Some(objects) = self.objects_left else {
            let Some((header, rest)) = lines.split_first() else { return Ok(()) };
            self.read_header(header)?;
            return self.read_lines(rest);
        };
        self.objects_left = Some(objects.saturating_sub(lines.len()));
        let keys = self.keys.clone();
        if lines.len() < MIN_SHARED_LINES {
            return self.apply(decode(lines, objects, keys.as_ref())?);
        }
        // This thread takes fewer, since it also applies them.
        let (earlier, later) = lines.split_at(lines.len() * 4 / 9);
        let decode_later = || decode(later, objects.saturating_sub(earlier.len()), keys.as_ref());
        std::thread::scope(|scope| {
            let helper = std::thread::Builder::new().spawn_scoped(scope, decode_later);
            self.apply(decode(earlier, objects, keys.as_ref())?)?;
            let decoded = match helper {
                Ok(helper) => helper.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
                // The process may be at its limit of threads.
                Err(_) => decode_later(),
            };
            self.apply(decoded?)
        })
    }

    fn read_header(&mut self, line: &[u8]) -> Result<(), String> {
        let header: Header = read(line)?;
        if header.format != FORMAT {
            return Err(format!("the snapshot has format {}, but this version reads {FORMAT}", header.format));
        }
        let mut current = CurrentState::default();
        (current.revision, current.term, current.time) =
            (Revision(header.oldest), header.term, Time::from_micros(header.time));
        self.state = State::restored(current);
        (self.objects_left, self.newest) = (Some(header.objects), Revision(header.newest));
        Ok(())
    }

    fn apply(&mut self, lines: Vec<Line>) -> Result<(), String> {
        for Line { key, mut object, by, time, request } in lines {
            if let Some(object) = &mut object {
                self.sharing.share(object);
            }
            let Some(at) = time else {
                let object = object.ok_or("the initial objects in a snapshot cannot include deletions")?;
                let revision = object.meta().resource_version;
                self.state.current.insert(Stored::new(key, revision, object).written_by(&by));
                continue;
            };
            let op = match object {
                Some(object) => Op::Put(key, object),
                None => Op::Delete(key),
            };
            let preconditions = request.map(RequestId::new).map(Precondition::Once).into_iter().collect();
            self.state.apply(Txn { preconditions, ops: vec![op], at, by }).map_err(|rejected| rejected.to_string())?;
        }
        Ok(())
    }

    /// Returns the restored state if it is complete.
    ///
    /// # Errors
    /// If the snapshot is incomplete.
    pub fn finished(self) -> Result<Self, String> {
        match self.objects_left {
            Some(0) if self.state.current.revision == self.newest => Ok(self),
            _ => {
                Err(format!("the snapshot ends at revision {} instead of {}", self.state.current.revision, self.newest))
            }
        }
    }
}

fn read<'a, T: Deserialize<'a>>(line: &'a [u8]) -> Result<T, String> {
    serde_json::from_slice(line).map_err(|error| error.to_string())
}
