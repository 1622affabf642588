//! JSON encoding of commands, as used in the log, between members and in memory.

use super::{Operation, ProposalId, ProposedOperation};
use serde::de::{Error as _, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::fmt;
use steersman_domain::ports::{Op, Precondition, RequestId, Txn};
use steersman_domain::{Key, Kind, Object, Revision, StoredKey, Str, Time};
use steersman_store::KeyRing;

/// Key name under which encryption keys are encrypted with their predecessors. No object has this
/// name.
fn key_for_wrapping() -> Key {
    Key::new(Kind::Secret, "", "")
}

/// Returns the text of a command from its operation on, without the proposal ID.
pub(super) fn operation_text(text: &[u8]) -> &[u8] {
    let rest = match text.strip_prefix(b"{\"ticket\":") {
        Some(rest) => rest.iter().position(|byte| *byte == b']').and_then(|end| rest.get(end + 2..)),
        None => text.get(1..),
    };
    rest.unwrap_or_default()
}

/// Appends the JSON of a command. With keys, Secrets are encrypted.
pub(super) fn write(out: &mut Vec<u8>, operations: &[ProposedOperation], keys: Option<&KeyRing>) {
    if let [operation] = operations {
        return write_one(out, operation, keys);
    }
    out.extend_from_slice(b"{\"all\":");
    write_list(out, operations, |out, operation| write_one(out, operation, keys));
    out.push(b'}');
}

fn write_one(out: &mut Vec<u8>, (id, operation): &ProposedOperation, keys: Option<&KeyRing>) {
    out.push(b'{');
    if let Some(ProposalId { member, start_count, number, completed_below }) = id {
        push_fmt(out, format_args!("\"ticket\":[{member},{start_count},{number},{completed_below}],"));
    }
    match operation {
        Operation::Commit(txns) => {
            out.extend_from_slice(b"\"commit\":");
            write_list(out, txns, |out, one| write_txn(out, one, keys));
        }
        Operation::Compact(before) => push_fmt(out, format_args!("\"compact\":{before}")),
        Operation::SetTerm(term) => push_fmt(out, format_args!("\"term\":{term}")),
        Operation::RotateKey(key) => {
            let json = serde_json::to_vec(key).expect("strings always serialize to JSON");
            out.extend_from_slice(b"\"key\":");
            match keys {
                Some(keys) => out.extend_from_slice(&keys.seal(&key_for_wrapping(), json.into())),
                None => out.extend_from_slice(&json),
            }
        }
        // In an array, since a note may be null.
        Operation::HostEntry(data) => push_fmt(out, format_args!("\"note\":[{data}]")),
    }
    out.push(b'}');
}

/// Parses the JSON of a command, or returns what is invalid.
pub(super) fn read(text: &[u8], keys: Option<&KeyRing>) -> Result<Vec<ProposedOperation>, String> {
    let mut text: CommandText<'_> = serde_json::from_slice(text).map_err(|error| error.to_string())?;
    match text.all.take() {
        Some(all) => all.into_iter().map(|text| read_one(text, keys)).collect(),
        None => read_one(text, keys).map(|operation| vec![operation]),
    }
}

fn read_one(text: CommandText<'_>, keys: Option<&KeyRing>) -> Result<ProposedOperation, String> {
    let id = text.ticket.map(|[member, start_count, number, completed_below]| ProposalId {
        member,
        start_count,
        number,
        completed_below,
    });
    let operation = match text {
        CommandText { commit: Some(txns), .. } => {
            Operation::Commit(txns.into_iter().map(|txn| txn.read(keys)).collect::<Result<_, _>>()?)
        }
        CommandText { compact: Some(before), .. } => Operation::Compact(Revision(before)),
        CommandText { term: Some(term), .. } => Operation::SetTerm(term),
        CommandText { key: Some(written), .. } => {
            let written = written.get().as_bytes();
            let json = keys.map_or(Ok(Cow::Borrowed(written)), |keys| keys.unseal(&key_for_wrapping(), written));
            let json = json.map_err(|error| error.to_string())?;
            Operation::RotateKey(serde_json::from_slice(&json).map_err(|error| error.to_string())?)
        }
        CommandText { note: Some([data]), .. } => Operation::HostEntry(data),
        _ => return Err("the command does not contain an operation that this version supports".into()),
    };
    Ok((id, operation))
}

/// Appends formatted text.
pub(crate) fn push_fmt(out: &mut Vec<u8>, text: fmt::Arguments<'_>) {
    use std::io::Write as _;
    out.write_fmt(text).expect("writing to memory cannot fail");
}

pub(super) fn write_list<T>(out: &mut Vec<u8>, items: &[T], write_item: impl Fn(&mut Vec<u8>, &T)) {
    out.push(b'[');
    for (number, item) in items.iter().enumerate() {
        if number > 0 {
            out.push(b',');
        }
        write_item(out, item);
    }
    out.push(b']');
}

fn write_txn(out: &mut Vec<u8>, txn: &Txn, keys: Option<&KeyRing>) {
    push_fmt(out, format_args!("{{\"at\":{}", txn.at.micros()));
    if !txn.by.is_empty() {
        out.extend_from_slice(b",\"by\":");
        write_str(out, &txn.by);
    }
    if !txn.preconditions.is_empty() {
        out.extend_from_slice(b",\"if\":");
        write_list(out, &txn.preconditions, |out, precondition| match precondition {
            Precondition::Revision(at, revision) => {
                push_fmt(out, format_args!("{{\"revision\":{revision},"));
                write_key(out, at);
                out.push(b'}');
            }
            Precondition::Absent(at) => {
                out.push(b'{');
                write_key(out, at);
                out.push(b'}');
            }
            Precondition::Term(term) => push_fmt(out, format_args!("{{\"term\":{term}}}")),
            Precondition::Once(request) => push_fmt(out, format_args!("{{\"once\":{}}}", request.get())),
        });
    }
    out.extend_from_slice(b",\"ops\":");
    write_list(out, &txn.ops, |out, op| {
        out.push(b'{');
        write_key(out, op.key());
        if let Op::Put(_, object) = op {
            out.extend_from_slice(b",\"object\":");
            match keys {
                Some(keys) => out.extend_from_slice(&keys.seal(op.key(), object.encode().into())),
                None => object.encode_to(out),
            }
        }
        out.push(b'}');
    });
    out.push(b'}');
}

fn write_str(out: &mut Vec<u8>, value: &str) {
    serde_json::to_writer(out, value).expect("strings always serialize, and writing to memory cannot fail");
}

fn write_key(out: &mut Vec<u8>, key: &Key) {
    let StoredKey { kind, namespace, name } = StoredKey::of(key);
    out.extend_from_slice(b"\"kind\":\"");
    out.extend_from_slice(kind.as_bytes());
    out.extend_from_slice(b"\",\"namespace\":");
    write_str(out, namespace);
    out.extend_from_slice(b",\"name\":");
    write_str(out, &name);
}

#[derive(Deserialize)]
struct CommandText<'a> {
    #[serde(borrow)]
    all: Option<Vec<CommandText<'a>>>,
    ticket: Option<[u64; 4]>,
    #[serde(borrow)]
    commit: Option<Vec<TxnText<'a>>>,
    compact: Option<u64>,
    term: Option<u64>,
    #[serde(borrow)]
    key: Option<&'a RawValue>,
    note: Option<[Value; 1]>,
}

#[derive(Deserialize)]
struct TxnText<'a> {
    /// Microseconds since the Unix epoch.
    at: i64,
    #[serde(default)]
    by: Str,
    #[serde(default, rename = "if")]
    preconditions: Vec<PreconditionText>,
    #[serde(borrow)]
    ops: Vec<OpText<'a>>,
}

/// With a revision: the object must be at it. With only a key: the object must not exist. Without a
/// key: a term, or a request.
#[derive(Deserialize)]
struct PreconditionText {
    kind: Option<String>,
    #[serde(default)]
    namespace: Str,
    #[serde(default)]
    name: Str,
    revision: Option<u64>,
    term: Option<u64>,
    once: Option<u64>,
}

/// Without an object: a deletion.
struct OpText<'a> {
    key: Key,
    object: Option<Content<'a>>,
}

enum Content<'a> {
    Plain(Object),
    /// A Secret, which may be encrypted.
    Sealed(&'a RawValue),
}

/// Objects are deserialized in place, so their key must come first.
impl<'de: 'a, 'a> Deserialize<'de> for OpText<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct OpVisitor;

        impl<'de> Visitor<'de> for OpVisitor {
            type Value = OpText<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a change of an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<OpText<'de>, A::Error> {
                let mut kind = None;
                let mut namespace = Str::default();
                let mut name = Str::default();
                let mut op = None;
                while let Some(field) = fields.next_key::<&str>()? {
                    match field {
                        "object" if kind.is_none() => return Err(A::Error::custom("the object comes before its kind")),
                        "namespace" | "name" if op.is_some() => {
                            return Err(A::Error::custom("the object comes before its name"));
                        }
                        "kind" => kind = Some(fields.next_value()?),
                        "namespace" => namespace = fields.next_value()?,
                        "name" => name = fields.next_value()?,
                        "object" => {
                            let key = parse_key(kind, &namespace, &name).map_err(A::Error::custom)?;
                            let object = match key.kind {
                                Kind::Secret => Content::Sealed(fields.next_value()?),
                                kind => Content::Plain(fields.next_value_seed(kind)?),
                            };
                            op = Some(OpText { key, object: Some(object) });
                        }
                        _ => drop(fields.next_value::<IgnoredAny>()?),
                    }
                }
                match op {
                    Some(put) => Ok(put),
                    None => {
                        Ok(OpText { key: parse_key(kind, &namespace, &name).map_err(A::Error::custom)?, object: None })
                    }
                }
            }
        }

        deserializer.deserialize_map(OpVisitor)
    }
}

fn parse_key(kind: Option<&str>, namespace: &str, name: &str) -> Result<Key, String> {
    let kind = kind.ok_or("a key has no kind")?;
    StoredKey::parse(kind, namespace, name).ok_or_else(|| format!("unknown kind {kind:?}"))
}

impl TxnText<'_> {
    fn read(self, keys: Option<&KeyRing>) -> Result<Txn, String> {
        let preconditions = self.preconditions.into_iter().map(PreconditionText::read);
        Ok(Txn {
            preconditions: preconditions.collect::<Result<_, _>>()?,
            ops: self.ops.into_iter().map(|op| op.read(keys)).collect::<Result<_, _>>()?,
            at: Time::from_micros(self.at),
            by: self.by,
        })
    }
}

impl PreconditionText {
    fn read(self) -> Result<Precondition, String> {
        if let Some(term) = self.term {
            return Ok(Precondition::Term(term));
        }
        if let Some(request) = self.once {
            return Ok(Precondition::Once(RequestId::new(request)));
        }
        let key = parse_key(self.kind.as_deref(), &self.namespace, &self.name)?;
        Ok(match self.revision {
            Some(revision) => Precondition::Revision(key, Revision(revision)),
            None => Precondition::Absent(key),
        })
    }
}

impl OpText<'_> {
    fn read(self, keys: Option<&KeyRing>) -> Result<Op, String> {
        Ok(match self.object {
            None => Op::Delete(self.key),
            Some(Content::Plain(object)) => Op::Put(self.key, object),
            Some(Content::Sealed(text)) => {
                let written = text.get().as_bytes();
                let json = keys.map_or(Ok(Cow::Borrowed(written)), |keys| keys.unseal(&self.key, written));
                let json = json.map_err(|error| error.to_string())?;
                let object = Object::decode(self.key.kind, &json).map_err(|error| error.to_string())?;
                Op::Put(self.key, object)
            }
        })
    }
}
