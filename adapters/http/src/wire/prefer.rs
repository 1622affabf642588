//! The header `Prefer` (RFC 7240). A server ignores a preference that it does not know, so a client can send any of them to
//! an earlier release.

use http::HeaderMap;

pub(crate) const HEADER: &str = "prefer";
/// A deletion returns the deleted object.
pub(crate) const REPRESENTATION: &str = "return=representation";
/// A watch leaves out the changes of Nodes that only renew the heartbeat times of their conditions.
pub(crate) const NO_NODE_RENEWALS: &str = "node-renewals=omit";

/// Returns whether a request has a preference, in a header of its own.
pub(crate) fn has(headers: &HeaderMap, preference: &str) -> bool {
    headers.get_all(HEADER).iter().any(|value| value == preference)
}
