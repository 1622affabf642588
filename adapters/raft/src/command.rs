//! Commands that are replicated through the log: transactions of the store, and the few other
//! operations that change it. A command is the same JSON in the log and between members. It
//! contains every time, name and number that applying it needs, so that applying is deterministic.

mod text;

use parking_lot::Mutex;
use serde_json::Value;
use std::fmt;
use std::sync::Arc;
use steersman_domain::ports::Txn;
use steersman_domain::{Kind, Revision};
use steersman_store::{KeyRing, Reserve};
pub(crate) use text::push_fmt;
use text::{operation_text, read, write, write_list};

/// Replicated operation.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Operation {
    /// Applies transactions in order.
    Commit(Vec<Txn>),
    /// Compacts the history before a revision.
    Compact(Revision),
    /// Sets the controllers' term.
    SetTerm(u64),
    /// Encrypts Secrets with a new key, in the key ring's format.
    RotateKey(String),
    /// An entry of the host's own log, which does not affect the store.
    HostEntry(Value),
}

/// ID of a proposal. The member that proposed it returns the result from its own state machine once
/// it has applied the command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProposalId {
    pub(crate) member: u64,
    /// Start count of the proposing member.
    pub(crate) start_count: u64,
    pub(crate) number: u64,
    /// All proposals with smaller numbers are complete: no caller waits for them.
    pub(crate) completed_below: u64,
}

/// An operation with the ID of its proposal.
pub(crate) type ProposedOperation = (Option<ProposalId>, Operation);

/// Maximum size of an entry that combines concurrent transactions, in bytes.
const MAX_COMBINED_BYTES: usize = 256 << 10;

struct CommandInner {
    /// JSON of the command, with Secrets in plain text.
    text: Box<[u8]>,
    /// True if it may contain Secrets, which are encrypted on disk.
    secret: bool,
    /// Decoded operations, until they are applied.
    operations: Mutex<Option<Vec<ProposedOperation>>>,
}

/// A command with its encoded form. Clones share it. The proposing member encodes a command once,
/// and each member decodes it once: log, network and memory use the same text.
#[derive(Clone)]
pub(crate) struct Command(Arc<CommandInner>);

impl Command {
    pub(crate) fn new(id: Option<ProposalId>, operation: Operation) -> Self {
        Command::from_operations(vec![(id, operation)])
    }

    fn from_operations(operations: Vec<ProposedOperation>) -> Self {
        let mut text = Vec::with_capacity(2048);
        write(&mut text, &operations, None);
        let touches_secret =
            |txns: &[Txn]| txns.iter().flat_map(|txn| &txn.ops).any(|op| op.key().kind == Kind::Secret);
        let secret = operations.iter().any(|(_, operation)| match operation {
            Operation::Commit(txns) => touches_secret(txns),
            Operation::RotateKey(_) => true,
            _ => false,
        });
        Command(Arc::new(CommandInner { text: text.into(), secret, operations: Mutex::new(Some(operations)) }))
    }

    /// Combines consecutive transactions into larger commands, up to a size limit.
    ///
    /// # Errors
    /// A command that this member cannot decode.
    pub(crate) fn join(commands: Vec<Command>) -> Result<Vec<Command>, String> {
        let mut joined = Vec::with_capacity(1);
        let mut commands = commands.into_iter().peekable();
        while let Some(first) = commands.next() {
            let mut bytes = first.text().len();
            let mut group = vec![first];
            while group[0].is_commit()
                && let Some(next) =
                    commands.next_if(|next| next.is_commit() && bytes + next.text().len() <= MAX_COMBINED_BYTES)
            {
                bytes += next.text().len();
                group.push(next);
            }
            joined.push(if group.len() == 1 { group.swap_remove(0) } else { Command::concat(&group, bytes)? });
        }
        Ok(joined)
    }

    /// Returns one command with the operations of several, in order.
    fn concat(commands: &[Command], bytes: usize) -> Result<Self, String> {
        let mut text = Vec::with_capacity(bytes + commands.len() + 16);
        let mut operations = Vec::new();
        text.extend_from_slice(b"{\"all\":");
        write_list(&mut text, commands, |out, command| out.extend_from_slice(command.text()));
        text.push(b'}');
        for command in commands {
            operations.append(&mut command.operations()?);
        }
        let secret = commands.iter().any(Command::has_secret);
        Ok(Command(Arc::new(CommandInner { text: text.into(), secret, operations: Mutex::new(Some(operations)) })))
    }

    /// Creates a command from the text that another member sent.
    pub(crate) fn from_peer(text: &[u8], secret: bool) -> Self {
        Command(Arc::new(CommandInner { text: text.into(), secret, operations: Mutex::default() }))
    }

    /// Creates a command from the text on disk, which was written with these keys or unencrypted.
    ///
    /// # Errors
    /// A Secret that cannot be decrypted.
    pub(crate) fn from_disk(text: &str, keys: Option<&KeyRing>) -> Result<Self, String> {
        // Quotes inside objects are escaped, so no Secret is missed, and few texts are decoded
        // unnecessarily.
        let secret = text.contains("\"kind\":\"Secret\"") || operation_text(text.as_bytes()).starts_with(b"\"key\"");
        match keys.filter(|_| secret) {
            None => Ok(Command::from_peer(text.as_bytes(), secret)),
            Some(keys) => read(text.as_bytes(), Some(keys)).map(Command::from_operations),
        }
    }

    /// Returns the JSON text.
    pub(crate) fn text(&self) -> &[u8] {
        &self.0.text
    }

    pub(crate) fn has_secret(&self) -> bool {
        self.0.secret
    }

    /// Returns whether the command is an entry of the host's own log.
    pub(crate) fn is_host_entry(&self) -> bool {
        operation_text(self.text()).starts_with(b"\"note\"")
    }

    fn is_commit(&self) -> bool {
        operation_text(self.text()).starts_with(b"\"commit\"")
    }

    /// Checks that this member can decode the command.
    ///
    /// # Errors
    /// The unknown part.
    pub(crate) fn ensure_decoded(&self) -> Result<(), String> {
        let mut operations = self.0.operations.lock();
        if operations.is_none() {
            *operations = Some(read(self.text(), None)?);
        }
        Ok(())
    }

    /// Returns whether the command may use the last space of a disk: it frees resources, or lets a
    /// leader start its controllers.
    pub(crate) fn may_use_reserve(&self) -> bool {
        let is_needed = |(_, operation): &ProposedOperation| match operation {
            Operation::Commit(txns) => txns.iter().any(Reserve::admits),
            Operation::SetTerm(_) => true,
            Operation::Compact(_) | Operation::RotateKey(_) | Operation::HostEntry(_) => false,
        };
        self.ensure_decoded().is_ok() && self.0.operations.lock().iter().flatten().any(is_needed)
    }

    /// Returns the operations to apply. The first call takes the decoded form; later calls decode
    /// the text again.
    ///
    /// # Errors
    /// A part that this member cannot decode.
    pub(crate) fn operations(&self) -> Result<Vec<ProposedOperation>, String> {
        let operations = self.0.operations.lock().take();
        operations.map_or_else(|| read(self.text(), None), Ok)
    }

    /// Appends the JSON for storage on disk. With keys, Secrets are encrypted.
    pub(crate) fn write_for_disk(&self, out: &mut Vec<u8>, keys: Option<&KeyRing>) {
        match keys.filter(|_| self.0.secret) {
            None => out.extend_from_slice(self.text()),
            Some(keys) => {
                let operations = read(self.text(), None);
                write(
                    out,
                    &operations.expect("commands with Secrets are decoded before they are accepted"),
                    Some(keys),
                );
            }
        }
    }
}

/// Commands are equal if their texts are.
impl PartialEq for Command {
    fn eq(&self, other: &Self) -> bool {
        self.text() == other.text()
    }
}

impl fmt::Debug for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&String::from_utf8_lossy(self.text()))
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a command of {} bytes", self.text().len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use steersman_domain::ports::{Op, Precondition, RequestId};
    use steersman_domain::{ConfigMap, Key, Object, ObjectMeta, Resource as _, Str, Time};

    #[test]
    fn commands_round_trip() {
        let metadata = ObjectMeta { name: "it's \"ö\"\n".into(), namespace: "ns".into(), ..ObjectMeta::default() };
        let map =
            ConfigMap { metadata, data: [("v", "\u{0}船".into())].into_iter().collect(), ..ConfigMap::default() };
        let key = map.key();
        let txn = Txn {
            preconditions: vec![
                Precondition::Absent(key.clone()),
                Precondition::Revision(Key::cluster(Kind::Node, "n"), Revision(7)),
                Precondition::Term(3),
                Precondition::Once(RequestId::new(u64::MAX)),
            ],
            ops: vec![Op::Put(key.clone(), ConfigMap::into_object(Arc::new(map))), Op::Delete(key)],
            at: Time::from_micros(-5),
            by: "\"me\"".into(),
        };
        let id = ProposalId { member: 1, start_count: u64::MAX, number: 3, completed_below: 2 };
        for operation in [
            Operation::Commit(vec![txn, bare()]),
            Operation::Commit(Vec::new()),
            Operation::Compact(Revision(9)),
            Operation::SetTerm(4),
            Operation::RotateKey("abc=".into()),
            Operation::HostEntry(json!({"a": [1, null]})),
            Operation::HostEntry(Value::Null),
        ] {
            for id in [None, Some(id)] {
                let command = Command::new(id, operation.clone());
                let received = Command::from_peer(command.text(), command.has_secret());
                received.ensure_decoded().expect("read");
                assert_eq!(received.operations(), Ok(vec![(id, operation.clone())]), "{received:?}");
                assert_eq!(received.operations().expect("read again"), command.operations().expect("never read"));
                assert_eq!(received.is_host_entry(), matches!(operation, Operation::HostEntry(_)), "{received:?}");
            }
        }
        let wrong = br#"{"commit":[{"at":0,"ops":[{"object":{},"kind":"Pod"}]}]}"#;
        assert!(
            Command::from_peer(wrong, false)
                .ensure_decoded()
                .expect_err("it would be a removal")
                .contains("before its kind")
        );
        let wrong = br#"{"commit":[{"at":0,"ops":[{"kind":"Pod","object":{},"name":"a"}]}]}"#;
        let error = Command::from_peer(wrong, false).ensure_decoded().expect_err("it would have no name");
        assert!(error.contains("before its name"), "{error}");
        assert!(
            Command::from_peer(b"{}", false)
                .ensure_decoded()
                .expect_err("nothing")
                .contains("does not contain an operation")
        );
    }

    #[test]
    fn concurrent_transactions_share_an_entry() {
        let dir = tempfile::tempdir().expect("a directory");
        let keys = KeyRing::open(dir.path().join("keys")).expect("new");
        keys.ready().expect("a key is made");
        let commit = |number, kind, size: usize| {
            let key = Key::new(kind, "ns", &"n".repeat(size));
            let json = r#"{"metadata":{"name":"n"},"stringData":{"a":"canary"}}"#;
            let object = Object::decode(kind, json.as_bytes()).expect("an object");
            let txn = Txn { ops: vec![Op::Put(key, object)], ..bare() };
            Command::new(
                Some(ProposalId { member: 1, start_count: 1, number, completed_below: 1 }),
                Operation::Commit(vec![txn]),
            )
        };
        let note = || Command::new(None, Operation::HostEntry(Value::Null));
        let apart = vec![
            commit(1, Kind::Pod, 1),
            commit(2, Kind::Secret, 1),
            commit(3, Kind::Pod, MAX_COMBINED_BYTES - 1000),
            commit(4, Kind::Pod, 1000),
            note(),
            note(),
            commit(5, Kind::Pod, 1),
        ];
        let proposed: Vec<ProposedOperation> =
            apart.iter().flat_map(|one| read(one.text(), None).expect("known")).collect();
        let joined = Command::join(apart).expect("known");
        let counts = joined.iter().map(|one| read(one.text(), None).expect("known").len());
        assert_eq!(counts.collect::<Vec<_>>(), [3, 1, 1, 1, 1]);
        let operations = joined.iter().flat_map(|one| one.operations().expect("known"));
        assert_eq!(operations.collect::<Vec<_>>(), proposed, "in their order");
        let mut kept = Vec::new();
        joined[0].write_for_disk(&mut kept, Some(&keys));
        let kept = String::from_utf8(kept).expect("JSON");
        assert_eq!(kept.matches("canary").count(), 2, "that of the Secret is not legible: {kept}");
        assert_eq!(Command::from_disk(&kept, Some(&keys)), Ok(joined[0].clone()));
    }

    fn bare() -> Txn {
        Txn { preconditions: Vec::new(), ops: Vec::new(), at: Time::default(), by: Str::default() }
    }
}
