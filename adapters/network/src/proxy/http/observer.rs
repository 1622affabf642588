//! Follows an HTTP connection from another node without changing it. The proxy of the client's node
//! edits the responses.

use super::Exchange;
use crate::proxy::activity::{Activity, Sender};

/// An exchange, and the incomplete head of each direction.
#[derive(Debug, Default)]
pub(in crate::proxy) struct Observer {
    exchange: Exchange,
    request: Vec<u8>,
    response: Vec<u8>,
}

impl Observer {
    /// Parses bytes that were relayed, and returns the state of the connection after them.
    pub(in crate::proxy) fn observe(&mut self, sender: Sender, data: &[u8]) -> Activity {
        let exchange = &mut self.exchange;
        match sender {
            Sender::Client => feed(&mut self.request, data, |data| exchange.on_request(data)),
            Sender::Endpoint => feed(&mut self.response, data, |data| exchange.on_response(data, false).consumed),
        }
        if self.exchange.is_opaque() {
            Activity::after_bytes(sender)
        } else if self.exchange.is_idle() && self.request.is_empty() {
            Activity::Expected
        } else {
            Activity::Request
        }
    }
}

/// Passes the incomplete head and the new bytes to `parse`, and keeps what it does not consume.
fn feed(partial: &mut Vec<u8>, data: &[u8], parse: impl FnOnce(&[u8]) -> usize) {
    let joined;
    let data = if partial.is_empty() {
        data
    } else {
        joined = [partial.as_slice(), data].concat();
        &joined
    };
    *partial = data[parse(data)..].to_vec();
}
