//! Binary encoding of RPCs: little-endian 64-bit integers, and length-prefixed strings. Commands
//! are sent as their text in the log, which is encoded once. This format is independent of
//! openraft's.

use crate::command::Command;
use crate::log::MembersText;
use crate::rpc::errors::DecodeError;
use crate::types::{Entry, LogId, Vote, log_id};
use openraft::EntryPayload;
use openraft::impls::leader_id_std::LeaderId;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// First byte of every message: the version of the format.
const FORMAT: u8 = 1;

/// Type tag of a log entry's payload.
const BLANK: u8 = 0;
const COMMAND: u8 = 1;
const SECRET: u8 = 2;
const MEMBERS: u8 = 3;

/// Encoder of a message.
pub(crate) struct Writer(Vec<u8>);

impl Writer {
    /// Creates a message of a type with this capacity in bytes.
    pub(crate) fn new(kind: u8, capacity: usize) -> Self {
        let mut bytes = Vec::with_capacity(capacity + 128);
        bytes.extend_from_slice(&[FORMAT, kind]);
        Writer(bytes)
    }

    pub(crate) fn finish(self) -> Vec<u8> {
        self.0
    }

    pub(crate) fn number(&mut self, number: u64) {
        self.0.extend_from_slice(&number.to_le_bytes());
    }

    pub(crate) fn flag(&mut self, flag: bool) {
        self.0.push(u8::from(flag));
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8]) {
        self.number(bytes.len() as u64);
        self.0.extend_from_slice(bytes);
    }

    /// Appends a small, infrequent value as JSON.
    pub(crate) fn json(&mut self, value: &impl Serialize) {
        self.bytes(&serde_json::to_vec(value).expect("messages always serialize to JSON"));
    }

    pub(crate) fn log_id(&mut self, id: Option<LogId>) {
        self.flag(id.is_some());
        if let Some(LogId { leader_id, index }) = id {
            self.number(leader_id.term);
            self.number(index);
        }
    }

    pub(crate) fn vote(&mut self, vote: &Vote) {
        self.number(vote.leader_id.term);
        self.number(vote.leader_id.voted_for);
        self.flag(vote.committed);
    }

    pub(crate) fn list<T>(&mut self, items: &[T], each: impl Fn(&mut Self, &T)) {
        self.number(items.len() as u64);
        items.iter().for_each(|item| each(self, item));
    }

    pub(crate) fn command(&mut self, command: &Command) {
        self.0.push(if command.has_secret() { SECRET } else { COMMAND });
        self.bytes(command.text());
    }

    pub(crate) fn entry(&mut self, entry: &Entry) {
        self.number(entry.log_id.leader_id.term);
        self.number(entry.log_id.index);
        match &entry.payload {
            EntryPayload::Blank => self.0.push(BLANK),
            EntryPayload::Normal(command) => self.command(command),
            EntryPayload::Membership(members) => {
                self.0.push(MEMBERS);
                self.json(&MembersText::from(members));
            }
        }
    }
}

/// Decoder of a message. Missing and invalid data are errors.
pub(crate) struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    /// Returns the type of a message, and a reader for the rest.
    pub(crate) fn new(message: &'a [u8]) -> Result<(u8, Self), DecodeError> {
        match message {
            [FORMAT, kind, rest @ ..] => Ok((*kind, Reader(rest))),
            [format, ..] => Err(DecodeError::Format { found: *format, supported: FORMAT }),
            [] => Err(DecodeError::Empty),
        }
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], DecodeError> {
        let (taken, rest) = self.0.split_at_checked(length).ok_or(DecodeError::Truncated)?;
        self.0 = rest;
        Ok(taken)
    }

    fn byte(&mut self) -> Result<u8, DecodeError> {
        Ok(self.take(1)?[0])
    }

    pub(crate) fn number(&mut self) -> Result<u64, DecodeError> {
        let bytes = self.take(8)?;
        Ok(u64::from_le_bytes(bytes.try_into().expect("the slice has eight bytes")))
    }

    pub(crate) fn flag(&mut self) -> Result<bool, DecodeError> {
        Ok(self.byte()? != 0)
    }

    pub(crate) fn bytes(&mut self) -> Result<&'a [u8], DecodeError> {
        let length = usize::try_from(self.number()?).unwrap_or(usize::MAX);
        self.take(length)
    }

    pub(crate) fn text(&mut self) -> Result<String, DecodeError> {
        Ok(String::from_utf8_lossy(self.bytes()?).into_owned())
    }

    pub(crate) fn json<T: DeserializeOwned>(&mut self) -> Result<T, DecodeError> {
        serde_json::from_slice(self.bytes()?).map_err(|error| DecodeError::Payload(error.to_string()))
    }

    pub(crate) fn log_id(&mut self) -> Result<Option<LogId>, DecodeError> {
        Ok(if self.flag()? { Some(log_id(self.number()?, self.number()?)) } else { None })
    }

    pub(crate) fn vote(&mut self) -> Result<Vote, DecodeError> {
        let leader_id = LeaderId { term: self.number()?, voted_for: self.number()? };
        Ok(Vote { leader_id, committed: self.flag()? })
    }

    pub(crate) fn list<T>(
        &mut self,
        each: impl Fn(&mut Self) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        let count = self.number()?;
        // Capacity is limited by the message's size, so that a peer cannot allocate memory by
        // announcing a count.
        let mut list = Vec::with_capacity(usize::try_from(count).unwrap_or(usize::MAX).min(self.0.len() / 8));
        for _ in 0..count {
            list.push(each(self)?);
        }
        Ok(list)
    }

    pub(crate) fn command(&mut self) -> Result<Command, DecodeError> {
        match self.byte()? {
            COMMAND => Ok(Command::from_peer(self.bytes()?, false)),
            SECRET => {
                // It is encoded separately for the disk.
                let command = Command::from_peer(self.bytes()?, true);
                command.ensure_decoded().map_err(DecodeError::Payload)?;
                Ok(command)
            }
            kind => Err(DecodeError::EntryType(kind)),
        }
    }

    pub(crate) fn entry(&mut self) -> Result<Entry, DecodeError> {
        let log_id = log_id(self.number()?, self.number()?);
        let payload = match self.0.first() {
            Some(&BLANK) => self.byte().map(|_| EntryPayload::Blank)?,
            Some(&MEMBERS) => {
                self.byte()?;
                EntryPayload::Membership(self.json::<MembersText>()?.read().map_err(DecodeError::Payload)?)
            }
            _ => EntryPayload::Normal(self.command()?),
        };
        Ok(Entry { log_id, payload })
    }
}
