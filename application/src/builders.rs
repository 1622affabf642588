//! What clients and servers share about the BuildKit pods that build images (ADR 0077).

use serde::{Deserialize, Serialize};

/// The namespace of the builder pods and their caches. Each is named after the namespace that it builds for. The one
/// that has this namespace's own name builds for the image store of a node on the user's machine.
pub const NAMESPACE: &str = "steersman-builds";

/// On a namespace: `true` lets everyone who may create pods there use the built-in image builder. Without it, only
/// cluster administrators can. It also applies to the namespace's previews.
pub const ALLOW_BUILDS: &str = "steersman.io/allow-builds";

/// The response to a request to start a builder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BuilderStatus {
    /// It accepts connections, and stays up for at least its idle timeout.
    Ready,
    /// The client should ask again. The text says what the builder is waiting for.
    Starting(String),
    /// The pod failed for this reason, and was deleted. The next request creates a new one.
    Failed(String),
}
