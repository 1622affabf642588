//! The resource limits of a single process, as `ulimit` sets them.

use serde::de::IntoDeserializer as _;
use serde::de::value::{Error, StrDeserializer};
use serde::{Deserialize, Serialize};

/// One resource limit. `None` means unlimited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ulimit {
    /// The limited resource.
    pub resource: UlimitResource,
    /// The limit that the kernel enforces.
    pub soft: Option<u64>,
    /// The value up to which a process may raise its soft limit.
    pub hard: Option<u64>,
}

/// A `setrlimit` resource, named as in Docker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[allow(missing_docs, reason = "setrlimit(2) describes each of these names")]
pub enum UlimitResource {
    As,
    Core,
    Cpu,
    Data,
    Fsize,
    Locks,
    Memlock,
    Msgqueue,
    Nice,
    Nofile,
    Nproc,
    Rss,
    Rtprio,
    Rttime,
    Sigpending,
    Stack,
}

impl Ulimit {
    /// Parses an item of [`ULIMITS`](super::ULIMITS), such as `nofile=1024:4096`.
    pub fn parse(item: &str) -> Option<Self> {
        let (name, limits) = item.split_once('=')?;
        let (soft, hard) = limits.split_once(':')?;
        let limit = |text: &str| if text == "-1" { Ok(None) } else { text.parse::<u64>().map(Some) };
        let name: StrDeserializer<'_, Error> = name.into_deserializer();
        let resource = UlimitResource::deserialize(name).ok()?;
        let ulimit = Ulimit { resource, soft: limit(soft).ok()?, hard: limit(hard).ok()? };
        (ulimit.soft.unwrap_or(u64::MAX) <= ulimit.hard.unwrap_or(u64::MAX)).then_some(ulimit)
    }
}
