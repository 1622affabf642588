//! The state of one `podCertificate` source of a pod. It is kept only in memory, so the next agent asks for a new
//! certificate.

use parking_lot::Mutex;
use std::fmt;
use std::time::Duration;
use steersman_application::wall_clock::{CHECK_INTERVAL, before};
use steersman_domain::ports::Clock;
use steersman_domain::{Key, Map, Str, Time};

/// Time by which a certificate may begin in the future, as the API server allows. Beyond that, the clock was set back.
const MAX_SKEW: Duration = Duration::from_secs(300);

/// The states of the sources of one pod, by their volume and their position in it.
#[derive(Default)]
pub(crate) struct PodCertificates(Mutex<Map<CertificateState>>);

impl PodCertificates {
    pub(super) fn get(&self, source: &str) -> CertificateState {
        self.0.lock().get(source).cloned().unwrap_or_default()
    }

    pub(super) fn set(&self, source: &str, state: CertificateState) {
        self.0.lock().insert(source, state);
    }
}

/// The certificate that a pod has, and the one that it waits for.
#[derive(Clone, Debug, Default)]
pub(super) struct CertificateState {
    pub(super) issued: Option<Issued>,
    pub(super) requested: Option<Requested>,
}

/// A key as PEM, which logs do not show.
#[derive(Clone)]
pub(super) struct PrivateKey(pub(super) String);

impl fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PrivateKey")
    }
}

/// A key whose PodCertificateRequest has not been granted.
#[derive(Clone, Debug)]
pub(super) struct Requested {
    pub(super) key: PrivateKey,
    pub(super) request: Key,
    /// The authorities that the node had confirmed before the request.
    pub(super) authorities: Option<Str>,
}

/// A key with its certificate.
#[derive(Clone, Debug)]
pub(super) struct Issued {
    pub(super) key: PrivateKey,
    pub(super) chain: String,
    pub(super) validity: Validity,
    /// As in [`Requested`].
    pub(super) authorities: Option<Str>,
}

/// The times of a certificate.
#[derive(Clone, Copy, Debug)]
pub(super) struct Validity {
    pub(super) from: Time,
    pub(super) refresh_at: Time,
    pub(super) until: Time,
    /// The monotonic time at which the certificate arrived.
    pub(super) received: Duration,
}

impl Validity {
    /// Returns whether the certificate is to be replaced. If the clocks of node and signer disagree, each one is due on
    /// arrival, so a certificate is kept for a minimum time.
    pub(super) fn is_due(self, clock: &dyn Clock) -> bool {
        let is_fresh = (before(self.from, MAX_SKEW)..self.refresh_at).contains(&clock.now());
        !is_fresh && clock.monotonic() >= self.received + CHECK_INTERVAL
    }
}
