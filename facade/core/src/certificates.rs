//! The certificates that this process presents. Each is renewed after two thirds of its lifetime,
//! and in each stage of a replacement of the authority, while the process runs. `/metrics` exports the remaining lifetime.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::wall_clock::CHECK_INTERVAL;
use steersman_domain::Time;
use steersman_domain::ports::{Clock, Family, Meter, Page, Value};
use steersman_http::auth::pki::{Authority, validity};
use tokio::sync::watch;

/// Delay before a failed renewal is retried. An hour is harmless: the old certificate is valid for
/// months.
const RETRY_INTERVAL: Duration = Duration::from_secs(3600);

/// Time before the expiry of the authority from which the log warns, and the interval between those warnings.
const AUTHORITY_NOTICE: Duration = Duration::from_secs(365 * 24 * 3600);
const WARNING_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// Expiry times of certificates by name, exported as a metric. Clones share the same state.
#[derive(Clone)]
pub(crate) struct CertificateExpiries {
    clock: Arc<dyn Clock>,
    expiries: Arc<Mutex<BTreeMap<&'static str, Time>>>,
}

impl CertificateExpiries {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        CertificateExpiries { clock, expiries: Arc::default() }
    }

    /// Records the expiry time of a certificate (PEM).
    pub(crate) fn put(&self, name: &'static str, certificate: &str) {
        if let Some((_, end)) = validity(certificate) {
            self.expiries.lock().insert(name, end);
        }
    }
}

impl Meter for CertificateExpiries {
    fn read(&self, page: &mut dyn Page) {
        const TTL: Family<'_> = Family::gauge(
            "steersman_certificate_ttl_seconds",
            "Seconds until the certificate expires; negative once it has expired.",
        );
        let now = self.clock.now();
        let expiries = self.expiries.lock().clone();
        page.family(&TTL, &mut |series| {
            for (name, end) in &expiries {
                let ttl = (end.micros() - now.micros()) / 1_000_000;
                series.put(&[("certificate", name)], Value::Amount(ttl as f64));
            }
        });
    }
}

/// An endpoint that presents a certificate and can replace it.
pub(crate) trait CertificateEndpoint: Send {
    /// Issues a new certificate, presents it from now on, and returns it (PEM).
    ///
    /// # Errors
    /// The reason why no certificate was issued. The old one stays in use.
    fn renew(&mut self) -> Result<String, String>;

    /// Returns whether the certificate must be replaced before its expiry, for example because the
    /// host has a new address.
    fn is_outdated(&self) -> bool {
        false
    }
}

impl<F: FnMut() -> Result<String, String> + Send> CertificateEndpoint for F {
    fn renew(&mut self) -> Result<String, String> {
        self()
    }
}

struct Entry {
    name: &'static str,
    valid: (Time, Time),
    /// The generation of the authority at the last renewal.
    generation: usize,
    /// Earliest time of the next attempt after a failed one, by the monotonic clock.
    retry_at: Duration,
    endpoint: Box<dyn CertificateEndpoint>,
}

impl Entry {
    /// Returns whether two thirds of the lifetime have passed. A certificate whose validity begins
    /// in the future is due too: the clock was set back, and clients reject it.
    fn is_due(&self, now: Time) -> bool {
        let (from, until) = self.valid;
        now < from || now >= from.after(until.since(from) * 2 / 3)
    }
}

/// The certificates of a process, with their renewal.
pub(crate) struct Certificates {
    clock: Arc<dyn Clock>,
    expiries: CertificateExpiries,
    entries: Vec<Entry>,
    authority: Option<Arc<Authority>>,
    /// Earliest time of the next warning about the expiry of the authority, by the monotonic clock.
    warn_at: Duration,
}

impl Certificates {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        let expiries = CertificateExpiries::new(clock.clone());
        Certificates { expiries, clock, entries: Vec::new(), authority: None, warn_at: Duration::ZERO }
    }

    /// Returns the metric with the remaining lifetimes.
    pub(crate) fn meter(&self) -> Arc<dyn Meter> {
        Arc::new(self.expiries.clone())
    }

    /// Has all certificates renewed when this authority changes, and reports its own expiry.
    pub(crate) fn follow(&mut self, authority: Arc<Authority>) {
        self.expiries.put("authority", authority.certificate());
        self.authority = Some(authority);
    }

    fn generation(&self) -> usize {
        self.authority.as_ref().map_or(0, |authority| authority.generation())
    }

    /// Adds an endpoint whose certificate is to be renewed; `certificate` is the current one.
    pub(crate) fn add(&mut self, name: &'static str, certificate: &str, endpoint: impl CertificateEndpoint + 'static) {
        let Some(valid) = validity(certificate) else { return };
        self.expiries.put(name, certificate);
        let generation = self.generation();
        self.entries.push(Entry { name, valid, generation, retry_at: Duration::ZERO, endpoint: Box::new(endpoint) });
    }

    /// Renews all certificates that are due.
    fn renew(&mut self) {
        let now = self.clock.now();
        let generation = self.generation();
        for entry in &mut self.entries {
            let is_due = entry.generation != generation || entry.is_due(now) || entry.endpoint.is_outdated();
            if !is_due || self.clock.monotonic() < entry.retry_at {
                continue;
            }
            match entry.endpoint.renew() {
                Ok(certificate) => {
                    entry.generation = generation;
                    entry.valid = validity(&certificate).unwrap_or(entry.valid);
                    self.expiries.put(entry.name, &certificate);
                    tracing::info!(certificate = entry.name, until = %entry.valid.1, "certificate renewed");
                }
                Err(error) => {
                    entry.retry_at = self.clock.monotonic() + RETRY_INTERVAL;
                    tracing::warn!(certificate = entry.name, ends = %entry.valid.1, %error, "certificate renewal failed");
                }
            }
        }
        if let Some(authority) = &self.authority
            && self.entries.iter().all(|entry| entry.generation == generation)
        {
            authority.confirm(generation);
        }
    }

    /// Exports the expiry of the authority, and warns once a day in its last year.
    fn report_authority(&mut self) {
        let Some(authority) = &self.authority else { return };
        self.expiries.put("authority", authority.certificate());
        if let Some((_, end)) = validity(authority.certificate())
            && end.since(self.clock.now()) < AUTHORITY_NOTICE
            && self.clock.monotonic() >= self.warn_at
        {
            self.warn_at = self.clock.monotonic() + WARNING_INTERVAL;
            tracing::warn!(%end, "kubectl and pods will reject the API server once the cluster CA expires: rotate the \
                CA with `steer authority add`");
        }
    }

    /// Renews each certificate when it is due. Never returns.
    pub(crate) async fn run(mut self) {
        let mut changes = self.authority.as_ref().map(|authority| authority.changes());
        let clock = self.clock.clone();
        loop {
            self.report_authority();
            tokio::select! {
                biased;
                // An administrator waits for the result, and may have mended the cause of a failure.
                () = changed(&mut changes) => self.entries.iter_mut().for_each(|entry| entry.retry_at = Duration::ZERO),
                () = clock.sleep(CHECK_INTERVAL) => {}
            }
            self.renew();
        }
    }
}

/// Waits for a change of the authority, if there is one.
async fn changed(changes: &mut Option<watch::Receiver<()>>) {
    if let Some(changes) = changes
        && changes.changed().await.is_ok()
    {
        return;
    }
    std::future::pending().await
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::meter::MetricsSnapshot;
    use steersman_domain::testing::ManualClock;

    const DAY: u64 = 24 * 3600;

    struct Api {
        authority: Authority,
        fails: Arc<Mutex<bool>>,
        renewed: Arc<Mutex<u32>>,
    }

    impl CertificateEndpoint for Api {
        fn renew(&mut self) -> Result<String, String> {
            *self.renewed.lock() += 1;
            if *self.fails.lock() {
                return Err("the disk is full".into());
            }
            Ok(self.authority.server(&["a"], &[]).expect("issued").certificate)
        }
    }

    #[test]
    fn renewal_is_due_at_two_thirds_of_the_lifetime_and_retried_after_an_hour() {
        let clock = Arc::new(ManualClock::default());
        let authority = Authority::generate().expect("made").with_clock(clock.clone());
        let first = authority.server(&["a"], &[]).expect("issued").certificate;
        let fails = Arc::new(Mutex::new(false));
        let renewed = Arc::new(Mutex::new(0));
        let mut certificates = Certificates::new(clock.clone());
        certificates.add("api", &first, Api { authority, fails: fails.clone(), renewed: renewed.clone() });
        let mut after = |time: u64| {
            clock.advance(Duration::from_secs(time));
            certificates.renew();
            let days = MetricsSnapshot::of([&*certificates.meter()]);
            let days = serde_json::to_string(&days).expect("JSON");
            (*renewed.lock(), days)
        };
        assert_eq!(after(243 * DAY).0, 0);
        let (times, ttl) = after(DAY);
        assert_eq!(times, 1);
        assert!(ttl.contains(&format!("{}", 365 * DAY)), "{ttl}");
        *fails.lock() = true;
        assert_eq!((after(300 * DAY).0, after(3599).0, after(1).0), (2, 2, 3));
        *fails.lock() = false;
        assert_eq!((after(3600).0, after(3600).0), (4, 4));
        clock.set(-(400 * i64::try_from(DAY).expect("small")));
        assert_eq!(after(0).0, 5, "a certificate of the future is of no use");
        clock.set(-5400);
        assert_eq!(after(0).0, 6, "also if its validity begins soon");
    }
}
