//! The text of a run, in pages.

use super::{RunId, RunList};
use crate::{MicroTime, Str};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::str::FromStr;

/// The request for a page.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageQuery {
    /// The node that has the run.
    pub node: Str,
    /// The name of the pod that the caller is authorized for.
    pub pod: Str,
    /// The run.
    pub run: RunId,
    /// Leaves out older lines.
    pub since: Option<MicroTime>,
    /// Leaves out newer lines.
    pub until: Option<MicroTime>,
    /// Starts this many lines before the end, or before `until`.
    pub tail: Option<u64>,
    /// If true, each line starts with its time.
    pub timestamps: bool,
    /// The previous page's [`LogPage::next`]. Overrides `tail`.
    pub position: Option<LogPosition>,
}

impl PageQuery {
    /// Returns the page's API path and query string. Names and times never need escaping.
    pub fn path(&self, namespace: &str) -> String {
        let PageQuery { node, pod, run: RunId { uid, container, attempt }, timestamps, .. } = self;
        let mut path = RunList::path(namespace);
        path += &format!("/{pod}?node={node}&uid={uid}&container={container}&attempt={attempt}");
        path += &format!("&timestamps={timestamps}");
        path.extend(self.since.map(|time| format!("&sinceTime={time}")));
        path.extend(self.until.map(|time| format!("&untilTime={time}")));
        path.extend(self.tail.map(|lines| format!("&tailLines={lines}")));
        path.extend(self.position.map(|position| format!("&continue={position}")));
        path
    }
}

/// Part of a run's text. It may end in the middle of a line.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPage {
    /// The bytes as the program wrote them; base64 in JSON.
    #[serde(serialize_with = "to_base64", deserialize_with = "from_base64")]
    pub text: Vec<u8>,
    /// The start of the next page; `None` at the end of the log.
    #[serde(rename = "continue")]
    pub next: Option<LogPosition>,
    /// The pod's [passwords](super::LogOrigin::passwords). The server removes them before it responds to a client.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub passwords: Vec<Str>,
}

impl LogPage {
    /// A page ends once it reaches this size. A client that merges runs holds one page for each run that overlaps in
    /// time.
    pub const BYTES: usize = 256 * 1024;
}

fn to_base64<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&STANDARD.encode(bytes))
}

fn from_base64<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
    STANDARD.decode(String::deserialize(deserializer)?).map_err(D::Error::custom)
}

/// A position in a run's files. Clients pass it along as a string.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct LogPosition {
    /// The number of the file.
    pub file: u64,
    /// The offset of an entry in the file.
    pub offset: u64,
    /// False if the entry continues a line.
    pub at_line_start: bool,
}

/// An error returned when a string is not a valid [`LogPosition`].
#[derive(Debug, thiserror::Error)]
#[error("invalid log position: pass the `continue` value from the previous page")]
pub struct InvalidPosition;

impl fmt::Display for LogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.file, self.offset, self.at_line_start)
    }
}

impl FromStr for LogPosition {
    type Err = InvalidPosition;

    fn from_str(text: &str) -> Result<Self, InvalidPosition> {
        let parts: Vec<&str> = text.split('.').collect();
        let &[file, offset, at_line_start] = parts.as_slice() else { return Err(InvalidPosition) };
        match (file.parse(), offset.parse(), at_line_start.parse()) {
            (Ok(file), Ok(offset), Ok(at_line_start)) => Ok(LogPosition { file, offset, at_line_start }),
            _ => Err(InvalidPosition),
        }
    }
}

impl From<LogPosition> for String {
    fn from(position: LogPosition) -> String {
        position.to_string()
    }
}

impl TryFrom<String> for LogPosition {
    type Error = InvalidPosition;

    fn try_from(text: String) -> Result<Self, InvalidPosition> {
        text.parse()
    }
}
