//! The limits for the requests of one client to one route.
//!
//! A rate is a leaky bucket, as in nginx. The state of a bucket is the time at which it will be empty. Each request
//! moves that time on by the interval of the rate, and is refused while the time is more than a burst ahead.

use crate::failure::Failure;
use crate::tally::{Tally, TallyGuard, counted_address};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};
use steersman_application::gateway::{ClusterSettings, RateLimits};

/// The clients of one generation, over all routes. Two generations take less than 10 MiB.
const GENERATION_SIZE: usize = 50_000;

/// A request that counts against the limit of those in flight.
pub(crate) type InFlight = TallyGuard<(u64, IpAddr)>;

/// The requests per second and per minute.
type Rates = [u32; 2];
const PERIODS: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(60)];

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Key {
    route: u64,
    client: IpAddr,
    /// With other rates, a client starts afresh.
    rates: Rates,
}

/// The buckets of all clients. When the current generation is full, the previous one is forgotten. Each request moves
/// its client to the current generation, so only clients that have paused are forgotten.
#[derive(Debug, Default)]
struct Buckets {
    /// For each rate, the nanoseconds from the start of the gateway until the bucket is empty.
    current: HashMap<Key, [u64; 2]>,
    previous: HashMap<Key, [u64; 2]>,
}

impl Buckets {
    /// Counts a request, and returns true, unless it is past one of the rates.
    fn admit(&mut self, key: Key, burst_multiplier: u32, now: Duration) -> bool {
        if self.current.len() >= GENERATION_SIZE {
            self.previous = std::mem::take(&mut self.current);
        }
        let empty_at = self.current.entry(key).or_insert_with(|| self.previous.remove(&key).unwrap_or_default());
        let now = nanoseconds(now);
        let mut next = *empty_at;
        for ((rate, period), time) in key.rates.into_iter().zip(PERIODS).zip(&mut next) {
            let Some(interval) = period.checked_div(rate) else { continue };
            if time.saturating_sub(now) > nanoseconds(period * burst_multiplier) {
                return false;
            }
            *time = now.max(*time).saturating_add(nanoseconds(interval));
        }
        *empty_at = next;
        true
    }
}

fn nanoseconds(duration: Duration) -> u64 {
    duration.as_nanos().try_into().unwrap_or(u64::MAX)
}

/// The state of the limits of all routes.
#[derive(Debug)]
pub(crate) struct Limiter {
    start: Instant,
    buckets: Mutex<Buckets>,
    in_flight: Tally<(u64, IpAddr)>,
}

impl Limiter {
    pub(crate) fn new() -> Self {
        Limiter { start: Instant::now(), buckets: Mutex::default(), in_flight: Tally::default() }
    }

    /// Counts a request to a route. Its place, if it needs one, must be kept until its response has ended.
    pub(crate) fn admit(
        &self,
        route: u64,
        limits: &RateLimits,
        address: IpAddr,
        settings: &ClusterSettings,
    ) -> Result<Option<InFlight>, Failure> {
        if limits.exempt.contains(address) {
            return Ok(None);
        }
        let client = counted_address(address);
        let key = Key { route, client, rates: [limits.per_second, limits.per_minute] };
        if key.rates != [0, 0] && !self.buckets.lock().admit(key, limits.burst_multiplier, self.start.elapsed()) {
            return Err(Failure::of_rule(settings.rate_status, "this client address exceeded the route's rate limit"));
        }
        if limits.in_flight == 0 {
            return Ok(None);
        }
        let Some(place) = self.in_flight.enter((route, client), limits.in_flight as usize) else {
            let reason = "this client address has too many requests in flight to the route";
            return Err(Failure::of_rule(settings.in_flight_status, reason));
        };
        Ok(Some(place))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    fn key(client: u32, rates: Rates) -> Key {
        Key { route: 1, client: Ipv4Addr::from_bits(client).into(), rates }
    }

    /// Returns how many of 100 requests at one moment are admitted.
    fn admitted(buckets: &mut Buckets, key: Key, milliseconds: u64) -> usize {
        (0..100).filter(|_| buckets.admit(key, 5, Duration::from_millis(milliseconds))).count()
    }

    #[test]
    fn a_client_gets_one_request_and_a_burst_and_then_its_rate() {
        let mut buckets = Buckets::default();
        let times = [0, 499, 500, 2000, 100_000];
        assert_eq!(times.map(|time| admitted(&mut buckets, key(1, [2, 0]), time)), [11, 0, 1, 3, 11]);
        assert_eq!(admitted(&mut buckets, key(2, [2, 0]), 100_000), 11);
    }

    #[test]
    fn a_request_that_one_rate_refuses_does_not_count_for_the_other() {
        let mut buckets = Buckets::default();
        let times = [0, 6000, 12_000, 30_000];
        assert_eq!(times.map(|time| admitted(&mut buckets, key(1, [1, 2]), time)), [6, 5, 0, 1]);
    }

    #[test]
    fn many_clients_take_bounded_memory_and_do_not_free_an_active_one() {
        let mut buckets = Buckets::default();
        let active = key(0, [0, 1]);
        assert_eq!(admitted(&mut buckets, active, 0), 6);
        for client in 1..3 * GENERATION_SIZE as u32 {
            assert!(buckets.admit(key(client, [0, 1]), 5, Duration::ZERO));
            if client % 10_000 == 0 {
                assert_eq!(admitted(&mut buckets, active, 0), 0);
            }
        }
        assert!(buckets.current.len() + buckets.previous.len() <= 2 * GENERATION_SIZE);
    }
}
