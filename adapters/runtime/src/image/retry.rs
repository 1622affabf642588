//! When to repeat a request to a registry, and how long to wait first.

use http::{HeaderMap, StatusCode, header};
use std::time::{Duration, SystemTime};
use steersman_domain::Backoff;

/// The longest wait within a pull. If a server asks for more, the pull fails, so that the pod's status shows why.
const MAX_DELAY: Duration = Duration::from_secs(3);

const SERVER_ERROR_BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), MAX_DELAY);
const MAX_SERVER_ERROR_RETRIES: u32 = 3;

/// Outlasts a per-second limit, such as ECR Public's, when a handful of images are pulled together.
const THROTTLED_BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), MAX_DELAY);
const MAX_THROTTLED_RETRIES: u32 = 6;

const RESUME_DELAY: Duration = Duration::from_millis(100);

/// Returns how long to wait before repeating a request, or `None` if the response is final.
pub(super) fn delay(status: StatusCode, headers: &HeaderMap, retries: u32) -> Option<Duration> {
    let (backoff, max_retries) = match status.as_u16() {
        429 => (THROTTLED_BACKOFF, MAX_THROTTLED_RETRIES),
        408 | 500 | 502..=504 => (SERVER_ERROR_BACKOFF, MAX_SERVER_ERROR_RETRIES),
        _ => return None,
    };
    let delay = retry_after(headers).unwrap_or_else(|| with_jitter(backoff.delay(retries)));
    (retries < max_retries && delay <= MAX_DELAY).then_some(delay)
}

/// Returns how long to wait before resuming an interrupted download.
pub(super) fn resume_delay() -> Duration {
    with_jitter(RESUME_DELAY)
}

pub(super) fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(header::RETRY_AFTER)?.to_str().ok()?.trim();
    text.parse().ok().map(Duration::from_secs).or_else(|| time_until(text))
}

/// Returns the time left until an HTTP date, or zero if it has passed.
fn time_until(text: &str) -> Option<Duration> {
    Some(httpdate::parse_http_date(text).ok()?.duration_since(SystemTime::now()).unwrap_or_default())
}

/// Shortens a delay by up to half, so that pulls that were throttled together don't retry together.
fn with_jitter(delay: Duration) -> Duration {
    let random = ring::rand::generate::<[u8; 4]>(&ring::rand::SystemRandom::new());
    let byte = random.map_or(0, |bytes| bytes.expose()[0]);
    delay - delay * u32::from(byte) / 512
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::HeaderValue;
    use std::collections::BTreeSet;

    #[test]
    fn throttled_requests_back_off_at_different_times() {
        let throttled = |retries| delay(StatusCode::TOO_MANY_REQUESTS, &HeaderMap::new(), retries);
        for (retries, longest) in [(0, 500), (1, 1000), (2, 2000), (5, 3000)] {
            let delays = BTreeSet::from_iter((0..50).map(|_| throttled(retries).unwrap().as_millis()));
            assert!(delays.len() > 1, "{delays:?}");
            assert!(delays.iter().all(|delay| (longest / 2..=longest).contains(delay)), "{delays:?}");
        }
        assert_eq!(throttled(MAX_THROTTLED_RETRIES), None);
    }

    #[test]
    fn a_short_retry_after_is_obeyed_and_a_long_one_ends_the_pull() {
        for (seconds, expected) in [("2", Some(Duration::from_secs(2))), ("900", None)] {
            let headers = HeaderMap::from_iter([(header::RETRY_AFTER, HeaderValue::from_static(seconds))]);
            assert_eq!(delay(StatusCode::TOO_MANY_REQUESTS, &headers, 0), expected);
            assert_eq!(delay(StatusCode::NOT_FOUND, &headers, 0), None);
        }
    }
}
