//! The rules by which the clients of a cluster's API repeat a request and move to another server.
//!
//! `steer` and the client of agents and host programs have different transports. Each reports what has happened, and
//! does what these rules return. Nothing here does I/O or reads a clock.

mod requests;

pub use requests::{Failure, Next, OnUnavailable, Repeatable, Retries, WRITE_TIMEOUT};
use std::time::Duration;

/// The time for a connection to one server, with its TLS handshake. After that, the next server is tried.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the indexes of `count` servers in the order in which to try them. A client stays with its current server
/// while that responds, and tries each of the others once.
pub fn failover_order(current: usize, count: usize) -> impl Iterator<Item = usize> {
    (0..count).map(move |step| (current + step) % count)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_server_is_tried_once_beginning_with_the_current_one() {
        assert_eq!(Vec::from_iter(failover_order(1, 3)), [1, 2, 0]);
        assert_eq!(Vec::from_iter(failover_order(0, 1)), [0]);
    }
}
