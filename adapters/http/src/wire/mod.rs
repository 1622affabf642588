//! Bodies and messages on the wire: encoding, negotiation, errors.

pub(crate) mod as_written;
pub(crate) mod body;
pub(crate) mod continuation;
pub(crate) mod encode;
pub(crate) mod error;
pub(crate) mod negotiate;
pub(crate) mod prefer;
pub(crate) mod protobuf;
pub(crate) mod query;
pub(crate) mod websocket;

/// Header with an idempotency key, so that a client can retry a write after a lost response;
/// [`IdempotencyKey`](steersman_application::client::IdempotencyKey) defines the format. The write
/// takes effect once.
pub const REQUEST: &str = steersman_application::client::IdempotencyKey::HEADER;
