//! The judgement of a site's traffic, which releases and the diagnosis share.
//!
//! A gateway sorts each request into an [`Outcome`]. [`Count::has_risen_to`] decides whether failures have become more
//! frequent, and each caller passes its own [`Thresholds`]. Evidence is a log-likelihood ratio, so the same rule works
//! for one request a minute and for thousands a second.

use serde::{Deserialize, Serialize};

/// The status of a request whose client left before the response, as in nginx.
pub const ABANDONED: u16 = 499;
/// The share of failed requests at which a site counts as down.
const DOWN_SHARE: f64 = 0.75;

/// How a request ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// A status below 400, except for a redirect to the same URL.
    Succeeded,
    /// A 4xx that says nothing about the site, such as a scanner's 404.
    ClientError,
    /// A 4xx or a redirect to the same URL, for a path that used to succeed.
    Regressed,
    /// The client gave up waiting for the response.
    Unanswered,
    /// A 5xx, from a pod or from the gateway itself.
    ServerError,
}

impl Outcome {
    /// All outcomes, in the order of their declaration.
    pub const ALL: [Outcome; 5] =
        [Outcome::Succeeded, Outcome::ClientError, Outcome::Regressed, Outcome::Unanswered, Outcome::ServerError];

    /// Returns its value in metric labels.
    pub fn label(self) -> &'static str {
        match self {
            Outcome::Succeeded => "succeeded",
            Outcome::ClientError => "client_error",
            Outcome::Regressed => "regressed",
            Outcome::Unanswered => "unanswered",
            Outcome::ServerError => "server_error",
        }
    }

    /// Reverses [`Outcome::label`].
    pub fn of_label(label: &str) -> Option<Self> {
        Outcome::ALL.into_iter().find(|outcome| outcome.label() == label)
    }
}

/// The number of requests with each [`Outcome`], in the order of [`Outcome::ALL`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcomes(pub [u64; 5]);

impl Outcomes {
    /// Converts the counts of a gateway that only tells 5xx from other statuses.
    pub fn of_count(count: Count) -> Self {
        let mut outcomes = Outcomes::default();
        outcomes.record(Outcome::Succeeded, count.requests.saturating_sub(count.failures));
        outcomes.record(Outcome::ServerError, count.failures);
        outcomes
    }

    /// Returns the number of requests with one outcome.
    pub fn of(&self, outcome: Outcome) -> u64 {
        self.0[outcome as usize]
    }

    /// Adds requests with one outcome.
    pub fn record(&mut self, outcome: Outcome, requests: u64) {
        self.0[outcome as usize] = self.of(outcome).saturating_add(requests);
    }

    /// Adds other counts.
    pub fn add(&mut self, other: Outcomes) {
        Outcome::ALL.into_iter().for_each(|outcome| self.record(outcome, other.of(outcome)));
    }

    /// Returns the requests since the counters had earlier values.
    #[must_use]
    pub fn since(&self, earlier: Outcomes) -> Self {
        Outcomes(Outcome::ALL.map(|outcome| self.of(outcome).saturating_sub(earlier.of(outcome))))
    }

    /// Returns the number of all requests.
    pub fn requests(&self) -> u64 {
        self.0.into_iter().fold(0, u64::saturating_add)
    }

    /// Returns all requests, and those that got a 5xx or no response.
    pub fn errors(&self) -> Count {
        let failures = self.of(Outcome::ServerError).saturating_add(self.of(Outcome::Unanswered));
        Count { requests: self.requests(), failures }
    }

    /// Returns the requests that succeeded or regressed, and those that regressed. Scanners affect neither number.
    pub fn regressions(&self) -> Count {
        let failures = self.of(Outcome::Regressed);
        Count { requests: failures.saturating_add(self.of(Outcome::Succeeded)), failures }
    }
}

/// A request that failed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedRequest {
    /// Its status, or [`ABANDONED`].
    pub status: u16,
    /// The start of its path, without anything that may be a token.
    pub path: String,
}

/// A number of requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Count {
    /// All requests.
    pub requests: u64,
    /// The requests that failed.
    pub failures: u64,
}

/// How large and how certain a change in the failure rate has to be.
#[derive(Clone, Copy, Debug)]
pub struct Thresholds {
    /// The fewest failures that count.
    pub min_failures: u64,
    /// The smallest rise in the share of failures. 0.1 is ten percentage points.
    pub min_rise: f64,
    /// The smallest factor between the two shares, unless the site goes down or recovers.
    pub min_factor: f64,
    /// The evidence that the two shares differ.
    pub min_evidence: f64,
    /// The evidence that is enough when every later request failed.
    pub min_evidence_of_outage: f64,
}

impl Count {
    /// Adds another count.
    pub fn add(&mut self, other: Count) {
        self.requests = self.requests.saturating_add(other.requests);
        self.failures = self.failures.saturating_add(other.failures);
    }

    /// Returns the share of requests that failed, from 0 to 1.
    pub fn share(self) -> f64 {
        self.failures as f64 / self.requests.max(1) as f64
    }

    /// Returns whether most requests failed.
    pub fn is_down(self, thresholds: &Thresholds) -> bool {
        self.failures >= thresholds.min_failures && self.share() >= DOWN_SHARE
    }

    /// Returns the log-likelihood of these results, if each request fails with the given probability.
    pub fn log_likelihood(self, probability: f64) -> f64 {
        let successes = self.requests.saturating_sub(self.failures);
        weighted_log(self.failures, probability) + weighted_log(successes, 1.0 - probability)
    }

    /// Returns the evidence that two periods have different failure rates.
    pub fn contrast(self, other: Count) -> f64 {
        let common = (self.failures as f64 + other.failures as f64) / (self.requests as f64 + other.requests as f64);
        [self, other].iter().map(|part| part.log_likelihood(part.share()) - part.log_likelihood(common)).sum()
    }

    /// Returns whether the failure rate clearly differs in a later period, in either direction.
    pub fn changes_to(self, later: Count, thresholds: &Thresholds) -> bool {
        let is_evident = self.contrast(later) >= thresholds.min_evidence;
        if later.is_down(thresholds) && !self.is_down(thresholds) {
            let is_outage = later.failures == later.requests
                && -later.log_likelihood(self.share()) >= thresholds.min_evidence_of_outage;
            return self.failures == 0 || is_outage || is_evident;
        }
        let is_large = self.share().max(later.share()) >= thresholds.min_factor * self.share().min(later.share());
        (is_large || self.is_down(thresholds) != later.is_down(thresholds)) && is_evident
    }

    /// Returns whether failures are clearly more frequent in a later period. If this period has no requests, there is
    /// nothing to weigh the later ones against, and only their number and their share count.
    pub fn has_risen_to(self, later: Count, thresholds: &Thresholds) -> bool {
        later.failures >= thresholds.min_failures
            && later.share() > self.share()
            && later.share() - self.share() >= thresholds.min_rise
            && (self.requests == 0 || self.changes_to(later, thresholds))
    }
}

/// Avoids `0 * ln(0)`, which is not a number.
fn weighted_log(count: u64, probability: f64) -> f64 {
    if count == 0 { 0.0 } else { count as f64 * probability.ln() }
}
