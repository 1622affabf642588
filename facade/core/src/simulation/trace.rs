//! The trace of a run: every committed revision and its time. Two runs with the same hash were
//! identical.

use super::lines;
use super::names::NameCounter;
use std::fmt;
use std::time::Duration;
use steersman_domain::ports::Change;
use steersman_domain::{Kind, Str};

/// One committed revision.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The commit time, relative to the start of the cluster.
    pub at: Duration,
    /// The change.
    pub change: Change,
    /// Whether this is the last change in its transaction. Cross-object invariants only hold at that point, not partway
    /// through a transaction.
    pub ends_transaction: bool,
}

/// How trace lines display objects that have generated names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Names {
    /// Real names: `web-6d4cf56db6-x7k2p`.
    Real,
    /// The prefix plus a counter in creation order, such as `web-6d4cf56db6-1`. UIDs are omitted. These names stay
    /// stable when other random values change.
    Counted,
}

/// The hash of a trace, formatted as 16 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TraceHash(pub u64);

impl fmt::Display for TraceHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// All committed revisions in order, except heartbeats. Its `Display` output has one line per
/// relevant change.
#[derive(Clone, Debug)]
pub struct Trace {
    entries: Vec<Entry>,
}

impl Trace {
    pub(super) fn new(entries: Vec<Entry>) -> Self {
        Trace { entries }
    }

    /// Returns all revisions.
    pub fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// Returns the 64-bit FNV-1a hash of all revisions.
    ///
    /// The hash covers each commit's time, revision and key, the type of change, and the object's bytes. See
    /// <http://www.isthe.com/chongo/tech/comp/fnv/> for the algorithm.
    pub fn hash(&self) -> TraceHash {
        let mut hash = Fnv(0xcbf2_9ce4_8422_2325);
        for Entry { at, change, .. } in &self.entries {
            hash.write(&at.as_micros().to_le_bytes());
            let (op, stored) = match change {
                Change::Put { after, .. } => (b'p', after),
                Change::Delete { last, .. } => (b'd', last),
            };
            hash.write(&stored.revision.0.to_le_bytes());
            hash.write(stored.key.to_string().as_bytes());
            hash.write(&[0xff, op]);
            hash.write(&stored.json());
        }
        TraceHash(hash.0)
    }

    /// Returns one line per relevant change: seconds since the start, the object, and the change.
    pub fn lines(&self, names: Names) -> Vec<String> {
        lines::lines(&self.entries, names)
    }

    /// Maps `counted`, a name in the [`Names::Counted`] style, back to the real name of an object of this kind.
    ///
    /// If there is a match in several namespaces, returns the first. Names that were not generated are returned
    /// unchanged.
    pub fn real_name(&self, kind: Kind, counted: &str) -> Option<Str> {
        let of_kind = |entry: &&Entry| entry.change.key().kind == kind;
        let names = self.names();
        let real = names.real(counted).map_or(counted, Str::as_str);
        let mut keys = self.entries.iter().filter(of_kind).map(|entry| entry.change.key());
        keys.find(|key| key.name == real).map(|key| key.name.clone())
    }

    /// Rewrites the generated names in `text` in the [`Names::Counted`] style.
    pub fn counted(&self, text: &str) -> String {
        self.names().rewrite(text)
    }

    fn names(&self) -> NameCounter {
        let mut names = NameCounter::default();
        self.entries.iter().for_each(|entry| names.record(&entry.change));
        names
    }
}

impl fmt::Display for Trace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.lines(Names::Real).iter().try_for_each(|line| writeln!(f, "{line}"))
    }
}

struct Fnv(u64);

impl Fnv {
    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }
}
