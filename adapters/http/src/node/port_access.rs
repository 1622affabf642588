//! The messages in which an agent asks a server whether a client may read a page at the node's own port.

use serde::{Deserialize, Serialize};

/// A request at the port of a node.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct AccessRequest {
    /// User and groups of the client certificate.
    pub(crate) certificate: Option<(String, Vec<String>)>,
    /// The header `Authorization`.
    pub(crate) authorization: Option<String>,
    pub(crate) subresource: String,
}

/// A server's decision about an [`AccessRequest`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Access {
    Granted,
    Unauthorized,
    Forbidden(String),
}
