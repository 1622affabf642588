//! Seccomp profiles in Docker's JSON format, which includes the OCI format of Kubernetes' `Localhost` profiles.
//!
//! Unknown keys are errors, because a misspelt `syscalls` or `args` would silently allow more than its author meant.

use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};

/// A system call has at most this many arguments.
const MAX_ARGUMENTS: u8 = 6;

/// A seccomp profile.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Profile {
    /// The action for calls that no rule matches.
    pub default_action: Action,
    /// The error number of the default action. Defaults to EPERM.
    pub default_errno_ret: Option<u16>,
    /// The rules.
    #[serde(default, deserialize_with = "or_default")]
    pub syscalls: Vec<Rule>,
    // These keys are accepted but ignored. Calls for other architectures are always blocked, the flags only tune
    // logging and speculation, and Podman's `defaultErrno` only repeats the error number as a name.
    #[serde(default, rename = "architectures")]
    _architectures: Unused,
    #[serde(default, rename = "archMap")]
    _arch_map: Unused,
    #[serde(default, rename = "flags")]
    _flags: Unused,
    #[serde(default, rename = "defaultErrno")]
    _default_errno: Unused,
    #[serde(default, rename = "comment")]
    _comment: Unused,
}

/// The action for some system calls.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Rule {
    #[serde(default, deserialize_with = "or_default")]
    names: Vec<String>,
    /// A single call. Older profiles use this instead of `names`.
    name: Option<String>,
    /// The action if the rule matches.
    pub action: Action,
    /// The error number of the action. Defaults to EPERM.
    pub errno_ret: Option<u16>,
    /// Conditions that must all hold. If two of them test the same argument, any one is enough.
    #[serde(default, deserialize_with = "or_default")]
    pub args: Vec<Condition>,
    /// The rule applies only to containers that meet all of these criteria.
    #[serde(default, deserialize_with = "or_default")]
    pub includes: Criteria,
    /// The rule does not apply to containers that meet any of these criteria.
    #[serde(default, deserialize_with = "or_default")]
    pub excludes: Criteria,
    #[serde(default, rename = "errno")]
    _errno: Unused,
    #[serde(default, rename = "comment")]
    _comment: Unused,
}

/// What the kernel does with a call. `SCMP_ACT_NOTIFY` is not supported, because it needs a supervisor process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub enum Action {
    /// Kills the process.
    #[serde(rename = "SCMP_ACT_KILL_PROCESS")]
    KillProcess,
    /// Kills the thread.
    #[serde(rename = "SCMP_ACT_KILL_THREAD", alias = "SCMP_ACT_KILL")]
    KillThread,
    /// Sends SIGSYS.
    #[serde(rename = "SCMP_ACT_TRAP")]
    Trap,
    /// Fails the call.
    #[serde(rename = "SCMP_ACT_ERRNO")]
    Errno,
    /// Notifies a tracer, or fails the call if there is none.
    #[serde(rename = "SCMP_ACT_TRACE")]
    Trace,
    /// Allows the call, and logs it.
    #[serde(rename = "SCMP_ACT_LOG")]
    Log,
    /// Allows the call.
    #[serde(rename = "SCMP_ACT_ALLOW")]
    Allow,
}

/// A test of one argument.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct Condition {
    /// The position of the argument, from 0.
    #[serde(default)]
    pub index: u8,
    /// The value to compare with, or the mask for [`Operator::MaskedEqual`].
    #[serde(default)]
    pub value: u64,
    /// The value that the masked argument must have.
    #[serde(default)]
    pub value_two: u64,
    /// The comparison.
    pub op: Operator,
}

/// An unsigned comparison of an argument with a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub enum Operator {
    /// `==`
    #[serde(rename = "SCMP_CMP_EQ")]
    Equal,
    /// `!=`
    #[serde(rename = "SCMP_CMP_NE")]
    NotEqual,
    /// `<`
    #[serde(rename = "SCMP_CMP_LT")]
    Less,
    /// `<=`
    #[serde(rename = "SCMP_CMP_LE")]
    LessOrEqual,
    /// `>`
    #[serde(rename = "SCMP_CMP_GT")]
    Greater,
    /// `>=`
    #[serde(rename = "SCMP_CMP_GE")]
    GreaterOrEqual,
    /// `argument & value == valueTwo`
    #[serde(rename = "SCMP_CMP_MASKED_EQ")]
    MaskedEqual,
}

/// Criteria that select containers by their capabilities and their host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Criteria {
    /// Capabilities, such as `CAP_SYS_ADMIN`.
    #[serde(deserialize_with = "or_default")]
    pub caps: Vec<String>,
    /// Architectures, such as `amd64`.
    #[serde(deserialize_with = "or_default")]
    pub arches: Vec<String>,
    /// The lowest kernel version.
    pub min_kernel: Option<KernelVersion>,
}

/// The first two numbers of a Linux version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KernelVersion {
    major: u32,
    minor: u32,
}

impl KernelVersion {
    /// Parses a version such as `4.8` or `6.1.0-18-amd64`.
    pub fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.split(|letter: char| !letter.is_ascii_digit()).map(str::parse);
        Some(KernelVersion { major: numbers.next()?.ok()?, minor: numbers.next()?.ok()? })
    }
}

impl<'de> Deserialize<'de> for KernelVersion {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        Self::parse(&text).ok_or_else(|| serde::de::Error::custom("minKernel must be a version such as 4.8"))
    }
}

/// The value of a key that does not affect which calls are allowed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Unused;

impl<'de> Deserialize<'de> for Unused {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        IgnoredAny::deserialize(deserializer).map(|_| Unused)
    }
}

/// Deserializes null as the default value, because Go writes an empty list as null.
fn or_default<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(deserializer: D) -> Result<T, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

/// An error returned when a string is not a usable profile.
#[derive(Debug, thiserror::Error)]
pub enum InvalidProfile {
    /// The text is not JSON, or has a key or a value that is not supported.
    #[error(transparent)]
    Format(#[from] serde_json::Error),
    /// A rule tests an argument that no call has, or has more conditions than a call has arguments.
    #[error("a rule may have up to 6 `args`, each with an index from 0 to 5")]
    Arguments,
}

impl Profile {
    /// Parses a profile.
    ///
    /// # Errors
    /// Fails if the profile is malformed, or cannot be enforced as written.
    pub fn parse(json: &[u8]) -> Result<Self, InvalidProfile> {
        let profile: Profile = serde_json::from_slice(json)?;
        let is_valid = |rule: &Rule| {
            rule.args.len() <= usize::from(MAX_ARGUMENTS) && rule.args.iter().all(|it| it.index < MAX_ARGUMENTS)
        };
        if profile.syscalls.iter().all(is_valid) { Ok(profile) } else { Err(InvalidProfile::Arguments) }
    }
}

impl Rule {
    /// Iterates over the names of the rule's system calls.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.names.iter().chain(&self.name).map(String::as_str)
    }
}
