//! Sorts the requests for a Service by their outcome.
//!
//! A 4xx alone says little, since scanners cause them all day. It is a failure when the same path succeeded before, so
//! each Service remembers the hashes of some paths that did. A redirect to the same URL is treated like a 4xx.

use crate::paths::printable;
use crate::recent::CounterHistory;
use http::{Method, Request};
use std::collections::BTreeMap;
use std::time::Duration;
use steersman_application::traffic::{ABANDONED, FailedRequest, Outcome, Outcomes};

/// The paths that a Service remembers. A new one replaces whichever has its slot, so the popular ones stay.
const KNOWN_PATHS: usize = 128;
/// The part of a path that is kept for a report.
const KEPT_BYTES: usize = 64;
/// A client that leaves sooner has changed its mind, and was not kept waiting.
const MIN_UNANSWERED_WAIT: Duration = Duration::from_millis(900);
/// The run of regressed or unanswered requests, without a success between them, that starts an outage.
const MIN_OUTAGE_REQUESTS: u32 = 3;
/// A site that only responds with 429 for this long no longer limits one client, but turns everyone away.
const MAX_THROTTLING: Duration = Duration::from_secs(60);

/// What is kept of a request's method and path. It is a copy, since the URI would hold on to the connection's buffer.
pub(crate) struct RequestLine {
    hash: u32,
    is_read: bool,
    path: [u8; KEPT_BYTES],
    length: usize,
}

impl RequestLine {
    pub(crate) fn of<B>(request: &Request<B>) -> Self {
        let whole = request.uri().path().as_bytes();
        let length = whole.len().min(KEPT_BYTES);
        let mut path = [0; KEPT_BYTES];
        path[..length].copy_from_slice(&whole[..length]);
        let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
        RequestLine { hash: hash(request.method(), whole), is_read, path, length }
    }
}

/// Hashes with FNV-1a. All segments with a digit count as the same, so `/items/7` stands for every item.
fn hash(method: &Method, path: &[u8]) -> u32 {
    let segments = path.split(|byte| *byte == b'/');
    let segments = segments.map(|segment| if segment.iter().any(u8::is_ascii_digit) { &b"0"[..] } else { segment });
    let bytes = segments.chain([method.as_str().as_bytes()]).flat_map(|segment| segment.iter().chain(b"/"));
    bytes.fold(0x811c_9dc5, |hash: u32, byte| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193))
}

/// A request that has ended.
pub(crate) struct Finished<'a> {
    pub(crate) request: &'a RequestLine,
    pub(crate) status: u16,
    /// The response redirects to the URL of the request.
    pub(crate) is_loop: bool,
    pub(crate) took: Duration,
}

/// The numbers that the metrics show for a Service.
#[derive(Clone, Debug, Default)]
pub(crate) struct ServiceCounts {
    pub(crate) total: Outcomes,
    pub(crate) recent: Outcomes,
    /// The regressed and unanswered requests during outages.
    pub(crate) outage: u64,
    pub(crate) examples: BTreeMap<Outcome, FailedRequest>,
}

/// The requests that one route has sent to one Service.
#[derive(Debug)]
pub(crate) struct ServiceTraffic {
    counts: ServiceCounts,
    history: CounterHistory,
    known_paths: [u32; KNOWN_PATHS],
    /// The regressed and unanswered requests since the last success.
    streak: u32,
    /// The time since the first 429 that no success has followed.
    throttled_for: Option<Duration>,
}

impl Default for ServiceTraffic {
    fn default() -> Self {
        let counts = ServiceCounts::default();
        ServiceTraffic {
            counts,
            history: CounterHistory::default(),
            known_paths: [0; KNOWN_PATHS],
            streak: 0,
            throttled_for: None,
        }
    }
}

impl ServiceTraffic {
    pub(crate) fn record(&mut self, finished: &Finished<'_>) {
        let Finished { request, status, .. } = *finished;
        let outcome = self.outcome_of(finished);
        self.counts.total.record(outcome, 1);
        if status == 429 {
            self.throttled_for.get_or_insert_default();
        }
        match outcome {
            Outcome::Succeeded => {
                self.throttled_for = None;
                self.known_paths[slot(request)] = request.hash;
                self.streak = 0;
                return;
            }
            Outcome::ClientError => return,
            Outcome::Regressed | Outcome::Unanswered => {
                self.streak = self.streak.saturating_add(1);
                self.counts.outage += match self.streak {
                    ..MIN_OUTAGE_REQUESTS => 0,
                    MIN_OUTAGE_REQUESTS => u64::from(MIN_OUTAGE_REQUESTS),
                    _ => 1,
                };
            }
            Outcome::ServerError => {}
        }
        let path = printable(&String::from_utf8_lossy(&request.path[..request.length]));
        self.counts.examples.insert(outcome, FailedRequest { status, path });
    }

    fn outcome_of(&self, finished: &Finished<'_>) -> Outcome {
        let is_known = self.known_paths[slot(finished.request)] == finished.request.hash;
        match finished.status {
            ..400 if !finished.is_loop => Outcome::Succeeded,
            500.. => Outcome::ServerError,
            ABANDONED if finished.took >= MIN_UNANSWERED_WAIT => Outcome::Unanswered,
            429 if is_known && self.throttled_for >= Some(MAX_THROTTLING) => Outcome::Regressed,
            // These depend on the client.
            ABANDONED | 408 | 416 | 429 => Outcome::ClientError,
            400 | 404 | 405 | 415 if is_known => Outcome::Regressed,
            // Other statuses of a write are the usual answers to a wrong password or an invalid form.
            _ if is_known && finished.request.is_read => Outcome::Regressed,
            _ => Outcome::ClientError,
        }
    }

    /// Notes that some time has passed. An example is dropped once its outcome is no longer recent.
    pub(crate) fn age(&mut self, elapsed: Duration) {
        self.throttled_for = self.throttled_for.map(|time| time.saturating_add(elapsed));
        self.history.advance(elapsed, self.counts.total.0);
        let recent = self.recent();
        self.counts.examples.retain(|outcome, _| recent.of(*outcome) > 0);
    }

    fn recent(&self) -> Outcomes {
        Outcomes(self.history.recent(self.counts.total.0))
    }

    pub(crate) fn counts(&self) -> ServiceCounts {
        ServiceCounts { recent: self.recent(), ..self.counts.clone() }
    }
}

fn slot(request: &RequestLine) -> usize {
    request.hash as usize % KNOWN_PATHS
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The status that stands for a redirect to the same URL in these tests.
    const LOOP: u16 = 308;

    fn record(traffic: &mut ServiceTraffic, line: &str, status: u16, seconds: u64) -> Outcome {
        let (method, path) = line.split_once(' ').unwrap();
        let request = RequestLine::of(&Request::builder().method(method).uri(path).body(()).unwrap());
        let finished =
            Finished { request: &request, status, is_loop: status == LOOP, took: Duration::from_secs(seconds) };
        let outcome = traffic.outcome_of(&finished);
        traffic.record(&finished);
        outcome
    }

    #[test]
    fn a_4xx_is_a_failure_only_where_the_same_request_used_to_succeed() {
        let mut traffic = ServiceTraffic::default();
        for (line, status, seconds, expected) in [
            ("GET /items/7?page=2", 200, 0, Outcome::Succeeded),
            ("POST /login", 302, 0, Outcome::Succeeded),
            ("GET /wp-login.php", 404, 0, Outcome::ClientError),
            ("GET /items/8", 404, 0, Outcome::Regressed),
            ("GET /items/8", 403, 0, Outcome::Regressed),
            ("GET /items/8", LOOP, 0, Outcome::Regressed),
            ("GET /wp-admin", LOOP, 0, Outcome::ClientError),
            ("GET /items/8", 429, 0, Outcome::ClientError),
            ("GET /login", 405, 0, Outcome::ClientError),
            ("POST /login", 401, 0, Outcome::ClientError),
            ("POST /login", 405, 0, Outcome::Regressed),
            ("GET /new", ABANDONED, 0, Outcome::ClientError),
            ("GET /new", ABANDONED, 10, Outcome::Unanswered),
            ("GET /new", 502, 0, Outcome::ServerError),
        ] {
            assert_eq!(record(&mut traffic, line, status, seconds), expected, "{line} {status}");
        }
        assert_eq!(
            traffic.counts().examples[&Outcome::Regressed],
            FailedRequest { status: 405, path: "/login".into() }
        );
    }

    #[test]
    fn throttling_is_a_failure_once_nothing_has_succeeded_for_a_minute() {
        let mut traffic = ServiceTraffic::default();
        for _ in 0..2 {
            record(&mut traffic, "GET /cart", 200, 0);
            traffic.age(MAX_THROTTLING);
            assert_eq!(record(&mut traffic, "GET /cart", 429, 0), Outcome::ClientError);
            traffic.age(MAX_THROTTLING);
            assert_eq!(record(&mut traffic, "GET /cart", 429, 0), Outcome::Regressed);
            assert_eq!(record(&mut traffic, "GET /wp-login.php", 429, 0), Outcome::ClientError);
        }
    }

    #[test]
    fn an_outage_is_a_run_of_failures_that_no_success_interrupts() {
        let mut traffic = ServiceTraffic::default();
        for status in [200, 401, 401, 200, 401, 401] {
            record(&mut traffic, "GET /account", status, 0);
        }
        assert_eq!(traffic.counts().outage, 0);
        for expected in [3, 4] {
            record(&mut traffic, "GET /account", 404, 0);
            assert_eq!(traffic.counts().outage, expected);
        }
    }
}
