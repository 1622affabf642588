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
    /// Time of the commit, since the start of the cluster.
    pub at: Duration,
    /// The change.
    pub change: Change,
    /// True if this is the last change of its transaction. Invariants across objects hold only
    /// then, not between the changes of one transaction.
    pub ends_transaction: bool,
}

/// The naming of objects with generated names in the lines of a trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Names {
    /// Real names: `web-6d4cf56db6-x7k2p`.
    Real,
    /// Prefix and number, in the order of creation: `web-6d4cf56db6-1`. UIDs are omitted. These
    /// names stay the same when other random values change.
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
    /// It covers the time of each commit, its revision and key, the type of the change, and the
    /// bytes of the object. Source: <http://www.isthe.com/chongo/tech/comp/fnv/>.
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

    /// Returns the real name of the object of this kind that lines with [`Names::Counted`] call
    /// `counted`. If several namespaces have one, returns the first. Names that were not generated
    /// are returned unchanged.
    pub fn real_name(&self, kind: Kind, counted: &str) -> Option<Str> {
        let of_kind = |entry: &&Entry| entry.change.key().kind == kind;
        let names = self.names();
        let real = names.real(counted).map_or(counted, Str::as_str);
        let mut keys = self.entries.iter().filter(of_kind).map(|entry| entry.change.key());
        keys.find(|key| key.name == real).map(|key| key.name.clone())
    }

    /// Replaces generated names in a text as lines with [`Names::Counted`] do.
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
