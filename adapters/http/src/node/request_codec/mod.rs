//! The wire form of requests to nodes, which is the payload of a stream link's `OPEN` frame.
//!
//! On the wire, every request looks like a stream into a pod. A request that is not one is written as an `exec` whose
//! command is a verb followed by JSON, addressed to a node or a volume. A user's `exec` is always addressed to a pod, so
//! it cannot be mistaken for such a request, whatever its command is.
//!
//! Peers of different releases exchange these bytes during an upgrade, so the tests pin them.

#[cfg(test)]
mod tests;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use steersman_application::client::ApiError;
use steersman_application::image_sharing::ImageRequest;
use steersman_domain::ports::{StdioOptions, StreamRequest, StreamTarget};
use steersman_domain::{Key, Kind, Str, Uid};
use steersman_driver::api::node_request::{NodeRequest, VolumeId};

/// Stands in for the container name when a server sends a container action to a node. No container can have this name,
/// so a client cannot use `exec` to get an action past the server's authorization.
const ACTION_CONTAINER: &str = "steersman.io/action";

const FILES: &str = "files";
const LOGS: &str = "logs";
const INSPECT: &str = "inspect";
const SENT_IMAGE: &str = "sent-image";
const IMAGE: &str = "image";
const STANDBY: &str = "standby";
const RESTORE: &str = "restore";

const INPUT: StdioOptions = StdioOptions { stdin: true, stdout: false, stderr: false, terminal: None };
const OUTPUT: StdioOptions = StdioOptions { stdin: false, stdout: true, stderr: false, terminal: None };
const DUPLEX: StdioOptions = StdioOptions { stdin: true, stdout: true, stderr: false, terminal: None };

/// A request in its wire form.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Open {
    #[serde(flatten)]
    subject: Subject,
    request: Request,
}

/// The object that a request is addressed to.
#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
enum Subject {
    Pod { namespace: Str, name: Str },
    Volume { volume: Str },
    Node { node: Str },
}

#[derive(Debug, Serialize, Deserialize)]
struct Request {
    /// The UID of the pod or volume. It is empty for a node.
    #[serde(rename = "pod")]
    uid: Uid,
    target: Target,
}

#[derive(Debug, Serialize, Deserialize)]
enum Target {
    Exec { container: Str, command: Vec<String>, stdio: StdioOptions },
    Attach { container: Str, stdio: StdioOptions },
    Port(u16),
}

impl Open {
    /// Encodes a server's request to `node`.
    pub(crate) fn from_node_request(node: &str, request: &NodeRequest) -> Result<Self, ApiError> {
        let to_node = |command, stdio| Open::exec(Subject::Node { node: node.into() }, Uid::default(), command, stdio);
        let to_volume = |volume: &VolumeId, command, stdio| {
            Open::exec(Subject::Volume { volume: volume.name.clone() }, volume.uid.clone(), command, stdio)
        };
        Ok(match request {
            NodeRequest::Pod { key, stream } => {
                let request = Request { uid: stream.pod.clone(), target: Target::encode(&stream.target)? };
                Open { subject: Subject::pod(key), request }
            }
            NodeRequest::Files(command) => to_node(words(FILES, command)?, DUPLEX),
            NodeRequest::Logs(command) => to_node(words(LOGS, command)?, DUPLEX),
            NodeRequest::Inspect(command) => to_node(words(INSPECT, command)?, DUPLEX),
            NodeRequest::SentImage(command) => to_node(words(SENT_IMAGE, command)?, DUPLEX),
            NodeRequest::Image(command) => to_node(words(IMAGE, command)?, OUTPUT),
            NodeRequest::Trials(trials) => to_node(vec![to_json(trials)?], OUTPUT),
            NodeRequest::Standby(volume, command) => to_volume(volume, words(STANDBY, command)?, DUPLEX),
            NodeRequest::RestoreVolume(volume) => to_volume(volume, vec![RESTORE.into()], INPUT),
        })
    }

    /// Decodes a server's request to a node. Returns `None` if this release does not know the request.
    pub(crate) fn into_node_request(self) -> Option<NodeRequest> {
        let Request { uid, target } = self.request;
        match self.subject {
            Subject::Pod { namespace, name } => {
                let stream = StreamRequest { pod: uid, target: target.decode()? };
                Some(NodeRequest::Pod { key: Key::new(Kind::Pod, &namespace, &name), stream })
            }
            Subject::Node { .. } => match target.words()?[..] {
                [FILES, json] => from_json(json).map(NodeRequest::Files),
                [LOGS, json] => from_json(json).map(NodeRequest::Logs),
                [INSPECT, json] => from_json(json).map(NodeRequest::Inspect),
                [SENT_IMAGE, json] => from_json(json).map(NodeRequest::SentImage),
                [IMAGE, json] => from_json(json).map(NodeRequest::Image),
                [json] => from_json(json).map(NodeRequest::Trials),
                _ => None,
            },
            Subject::Volume { volume: name } => {
                let volume = VolumeId { name, uid };
                match target.words()?[..] {
                    [STANDBY, json] => Some(NodeRequest::Standby(volume, from_json(json)?)),
                    [RESTORE] => Some(NodeRequest::RestoreVolume(volume)),
                    _ => None,
                }
            }
        }
    }

    /// Encodes a node's request to its server. These requests have their own endpoint, which never carries an `exec`.
    pub(crate) fn from_image_request(request: &ImageRequest) -> Result<Self, ApiError> {
        Ok(Open::exec(Subject::pod(&request.pod), request.uid.clone(), words(IMAGE, &request.command)?, OUTPUT))
    }

    /// Decodes a node's request to its server. Returns `None` if this release does not know the request.
    pub(crate) fn into_image_request(self) -> Option<ImageRequest> {
        let Subject::Pod { namespace, name } = self.subject else { return None };
        let Request { uid, target } = self.request;
        let [IMAGE, json] = target.words()?[..] else { return None };
        Some(ImageRequest { pod: Key::new(Kind::Pod, &namespace, &name), uid, command: from_json(json)? })
    }

    fn exec(subject: Subject, uid: Uid, command: Vec<String>, stdio: StdioOptions) -> Self {
        Open { subject, request: Request { uid, target: Target::Exec { container: Str::default(), command, stdio } } }
    }
}

impl Subject {
    fn pod(key: &Key) -> Self {
        Subject::Pod { namespace: key.namespace.clone(), name: key.name.clone() }
    }
}

impl Target {
    fn encode(target: &StreamTarget) -> Result<Self, ApiError> {
        Ok(match target.clone() {
            StreamTarget::Exec { container, .. } if container == ACTION_CONTAINER => {
                return Err(ApiError::BadRequest(format!("{container} is not a valid container name")));
            }
            StreamTarget::Exec { container, command, stdio } => Target::Exec { container, command, stdio },
            StreamTarget::Attach { container, stdio } => Target::Attach { container, stdio },
            StreamTarget::Port(port) => Target::Port(port),
            StreamTarget::Action { request, stdio } => {
                Target::Exec { container: ACTION_CONTAINER.into(), command: vec![to_json(&request)?], stdio }
            }
        })
    }

    fn decode(self) -> Option<StreamTarget> {
        Some(match self {
            Target::Exec { container, command, stdio } if container == ACTION_CONTAINER => {
                StreamTarget::Action { request: from_json(command.first()?)?, stdio }
            }
            Target::Exec { container, command, stdio } => StreamTarget::Exec { container, command, stdio },
            Target::Attach { container, stdio } => StreamTarget::Attach { container, stdio },
            Target::Port(port) => StreamTarget::Port(port),
        })
    }

    fn words(&self) -> Option<Vec<&str>> {
        match self {
            Target::Exec { command, .. } => Some(command.iter().map(String::as_str).collect()),
            Target::Attach { .. } | Target::Port(_) => None,
        }
    }
}

fn words(verb: &str, arguments: &impl Serialize) -> Result<Vec<String>, ApiError> {
    Ok(vec![verb.to_owned(), to_json(arguments)?])
}

/// Returns a value as JSON with sorted keys.
fn to_json(value: &impl Serialize) -> Result<String, ApiError> {
    let json = serde_json::to_value(value).map(|json| json.to_string());
    json.map_err(|error| ApiError::BadRequest(format!("cannot encode the request: {error}")))
}

fn from_json<T: DeserializeOwned>(json: &str) -> Option<T> {
    serde_json::from_str(json).ok()
}
