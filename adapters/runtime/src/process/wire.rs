//! The protocol between agent and shim: frames of JSON with a four-byte big-endian length prefix.
//!
//! The agent numbers its requests from 1, and gets one response with the same number for each, in
//! any order. Responses with number 0 are events.
//!
//! A shim survives an upgrade of its agent, so either side can be older. New fields must have a
//! default. A new request, or a field that a shim must not ignore, also needs a feature in `shim_version`.

use super::identity::Credentials;
use super::record::ContainerState;
use crate::device_setting::DeviceFile;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::time::Duration;
use steersman_domain::Str;
use steersman_domain::container_action::ActionRequest;
use steersman_domain::ports::{
    ContainerStdio, ExitRecord, Limits, MountPropagation, RuntimeError, StdioOptions, StreamTarget, TerminationMessage,
};
use steersman_domain::restrictions::{MountOptions, Ulimit};

/// The version in `Hello`. A shim rejects every other value, so changing it would cut the agent off from all running
/// pods. See `shim_version` for how to extend the protocol instead.
pub(super) const HANDSHAKE_VERSION: u32 = 1;

/// Maximum frame size in bytes. Environments and the output of commands are far smaller.
const MAX_FRAME: usize = 16 * 1024 * 1024;

/// The report of a new shim whose socket is ready. Any other text is the reason for its failure.
pub(super) const READY: &str = "ready";

/// Parses the text that a new shim writes to its pipe.
pub(super) fn parse_start_report(report: &str) -> io::Result<()> {
    match report {
        READY => Ok(()),
        "" => Err(io::Error::other("the shim exited before it was ready")),
        reason => Err(io::Error::other(reason)),
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Frame<T> {
    pub(super) id: u64,
    pub(super) body: T,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// First request of every connection, which also subscribes to events. The response is `Hello`.
    Hello {
        version: u32,
    },
    Start(Box<Launch>),
    Stop {
        name: Str,
        grace_ms: u64,
    },
    /// Changes the limits of a running container that is resizable.
    Resize {
        name: Str,
        limits: Limits,
        #[serde(default)]
        pod_limits: Option<Limits>,
    },
    Exec {
        name: Str,
        command: Vec<String>,
        timeout_ms: u64,
    },
    /// Ends every container after this time, unless the request is repeated. The grace period is
    /// the last part of it.
    #[serde(rename = "RunOn")]
    RenewLease {
        within_ms: u64,
        grace_ms: u64,
    },
    /// Freezes the running containers, which must be pausable, for at most this time. The response `Done` comes once they
    /// stand still.
    Pause {
        limit_ms: u64,
    },
    /// Ends a pause. The response is `Resumed`.
    Resume,
    /// The only request of a connection, without `Hello`. The responses are `StreamOpened` and later
    /// `StreamEnded`. Closing the connection ends the stream.
    OpenStream(StreamTarget),
    /// Performs an action on a container. A command with standard streams works like `OpenStream`. For any other action,
    /// the response is `Executed`.
    Act(Box<ActionRequest>, StdioOptions),
    /// Ends every container, then the shim.
    Shutdown,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) enum Reply {
    Hello {
        version: u32,
        containers: Vec<ContainerState>,
    },
    Started(ContainerState),
    Stopped(ExitRecord),
    Executed {
        exit_code: i32,
        output: Vec<u8>,
    },
    /// Comes with file descriptors.
    StreamOpened(StreamEnds),
    StreamEnded {
        exit_code: i32,
    },
    Resumed {
        /// True if the containers have stood still from the response to `Pause` until this request.
        has_lasted: bool,
    },
    Done,
    Failed(Failure),
    /// Event: a container ended.
    Exited(ContainerState),
    /// Event: a process of the pod is about to listen.
    Listening,
}

/// Meaning of the descriptors of a stream: standard output, standard error if there is one, and the
/// input or terminal if there is one.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct StreamEnds {
    pub(super) has_stderr: bool,
    /// If false, the input is only resized.
    pub(super) accepts_data: bool,
    pub(super) is_terminal: bool,
    /// If true, the end of the client's input detaches it, and the container's input stays open.
    pub(super) ends_with_input: bool,
}

/// An error in the protocol.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Failure {
    Refused(String),
    CannotRun { message: String, exit_code: i32 },
    NotFound(String),
    Unavailable(String),
}

impl From<Failure> for RuntimeError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Refused(message) => RuntimeError::Refused(message),
            Failure::CannotRun { message, exit_code } => {
                RuntimeError::CannotRun { reason: "ContainerCannotRun", message, exit_code }
            }
            Failure::NotFound(subject) => RuntimeError::NotFound(subject),
            Failure::Unavailable(message) => RuntimeError::Unavailable(message),
        }
    }
}

/// A launch request for one container, with everything that the agent can resolve.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Launch {
    pub(super) name: Str,
    pub(super) attempt: u32,
    pub(super) id: Str,
    pub(super) command: Vec<String>,
    pub(super) env: Vec<(String, String)>,
    /// The variables whose values are not UTF-8. `env` has none of their names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) binary_env: Vec<(String, Vec<u8>)>,
    pub(super) working_dir: Option<PathBuf>,
    pub(super) credentials: Credentials,
    pub(super) limits: Limits,
    /// New limits of the whole pod.
    #[serde(default)]
    pub(super) pod_limits: Option<Limits>,
    pub(super) mounts: Vec<MountPoint>,
    pub(super) read_only_root: bool,
    /// Host name, in a separate UTS namespace.
    #[serde(default)]
    pub(super) hostname: Option<String>,
    /// Rewrites wildcard binds to the pod's address.
    pub(super) rewrite_binds: bool,
    #[serde(default)]
    pub(super) termination: TerminationMessage,
    #[serde(default)]
    pub(super) stdio: ContainerStdio,
    #[serde(default)]
    pub(super) starts_once: bool,
    /// Other containers are to follow it.
    #[serde(default)]
    pub(super) is_init: bool,
    #[serde(default)]
    pub(super) oom_score: i32,
    #[serde(default)]
    pub(super) restrictions: LaunchRestrictions,
    /// Set if the container runs in an image.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) image: Option<ImageRoot>,
}

/// The restrictions that the shim applies to a container, and to the commands that run in it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct LaunchRestrictions {
    /// If true, the pod's limits hold even if those of its containers add up to more.
    pub(super) has_fixed_pod_limits: bool,
    pub(super) ulimits: Vec<Ulimit>,
    pub(super) discards_output: bool,
    /// The options of mounts, by their targets.
    pub(super) mounts: BTreeMap<PathBuf, MountOptions>,
    pub(super) permissions: Vec<Permissions>,
    pub(super) seccomp: Option<SeccompFilter>,
}

/// The mode and the owner to give a volume's directory, or a file in a volume. `None` changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Permissions {
    pub(super) path: PathBuf,
    pub(super) mode: Option<u32>,
    pub(super) user: Option<u32>,
    pub(super) group: Option<u32>,
}

/// A compiled seccomp profile.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SeccompFilter {
    pub(super) program: Vec<Instruction>,
    /// If true, the default profile applies too.
    pub(super) keeps_default: bool,
}

/// A BPF instruction, with the fields of the kernel's `struct sock_filter`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Instruction {
    pub(super) code: u16,
    pub(super) jt: u8,
    pub(super) jf: u8,
    pub(super) k: u32,
}

/// The image of a container, and its confinement.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct ImageRoot {
    /// Directories, the top one first.
    pub(super) layers: Vec<PathBuf>,
    /// The directory in which the changes to the image outlast the container.
    pub(super) kept: Option<PathBuf>,
    /// Directories that the image declares as volumes, and that no mount covers.
    pub(super) volumes: Vec<PathBuf>,
    /// Sources of mounts that need a tmpfs first, with its size.
    pub(super) memory_volumes: Vec<(PathBuf, u64)>,
    /// Sources of mounts that stand for an image.
    pub(super) image_volumes: Vec<ImageVolume>,
    /// Files of the host that the container may open as devices.
    pub(super) devices: Vec<DeviceFile>,
    /// Symbolic links that those devices need in the root.
    pub(super) links: Vec<Link>,
    /// Replaces SIGTERM.
    pub(super) stop_signal: Option<i32>,
    pub(super) is_privileged: bool,
    pub(super) is_unconfined: bool,
    /// The container whose PID namespace it joins; empty if there is none.
    pub(super) target_container: Str,
}

/// A symbolic link in the root of a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Link {
    pub(super) path: PathBuf,
    pub(super) target: PathBuf,
}

/// An image that a container mounts as a volume.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ImageVolume {
    pub(super) name: Str,
    /// The source of its mounts. Nothing exists at this path.
    pub(super) source: PathBuf,
    /// Directories, the top one first.
    pub(super) layers: Vec<PathBuf>,
}

/// A directory or file to mount in the container's mount namespace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct MountPoint {
    pub(super) source: PathBuf,
    /// Path below `source`, which it cannot leave.
    pub(super) sub_path: PathBuf,
    pub(super) target: PathBuf,
    pub(super) read_only: bool,
    /// If the host has no such file, creates an empty one as the mount point. Covering a directory
    /// such as `/dev` with a tmpfs would take longer than the rest of the container's start.
    #[serde(default)]
    pub(super) placeholder: bool,
    #[serde(default)]
    pub(super) propagation: MountPropagation,
    /// If true and the source is empty, it gets the files that the image has at the target.
    #[serde(default)]
    pub(super) is_filled: bool,
}

impl MountPoint {
    /// Returns a writable mount of all of `source`.
    pub(super) fn new(source: PathBuf, target: PathBuf) -> Self {
        MountPoint {
            source,
            sub_path: PathBuf::new(),
            target,
            read_only: false,
            placeholder: false,
            propagation: MountPropagation::None,
            is_filled: false,
        }
    }
}

/// Returns a duration in the unit of the protocol.
pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Encodes one frame.
pub(super) fn encode<T: Serialize>(id: u64, body: T) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; 4];
    serde_json::to_writer(&mut bytes, &Frame { id, body }).map_err(io::Error::from)?;
    let length = bytes.len() - 4;
    if length > MAX_FRAME {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "a message between agent and shim exceeds 16 MiB"));
    }
    bytes[..4].copy_from_slice(&u32::try_from(length).unwrap_or(0).to_be_bytes());
    Ok(bytes)
}

/// Removes the first complete frame from the buffer and decodes it. `None` if there is none.
pub(super) fn decode<T: DeserializeOwned>(buffer: &mut Vec<u8>) -> io::Result<Option<Frame<T>>> {
    let Some(head) = buffer.first_chunk::<4>() else { return Ok(None) };
    let length = u32::from_be_bytes(*head) as usize;
    if length > MAX_FRAME {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "a frame of the shim protocol exceeds 16 MiB"));
    }
    let Some(bytes) = buffer.get(4..4 + length) else { return Ok(None) };
    let frame = serde_json::from_slice(bytes).map_err(io::Error::from)?;
    buffer.drain(..4 + length);
    Ok(Some(frame))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_round_trip_at_any_split() {
        let mut bytes = encode(7, Request::Hello { version: 1 }).unwrap();
        bytes.extend(encode(8, Request::Shutdown).unwrap());
        let mut buffer = Vec::new();
        let mut ids = Vec::new();
        for byte in bytes {
            buffer.push(byte);
            while let Some(frame) = decode::<Request>(&mut buffer).unwrap() {
                ids.push(frame.id);
            }
        }
        assert_eq!(ids, [7, 8]);
        assert!(buffer.is_empty());
    }

    #[test]
    fn a_frame_that_claims_to_be_huge_is_an_error() {
        let mut buffer = vec![0xff; 8];
        assert!(decode::<Request>(&mut buffer).is_err());
    }
}
