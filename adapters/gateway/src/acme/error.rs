//! The reasons why an attempt brings no certificate. Tenants read them in Events, so they contain no secret.

use super::dns::DnsError;
use super::network::Throttled;
use instant_acme::OrderStatus;
use steersman_application::client::ApiError;
use steersman_domain::{Str, Time};

/// The beginning of the types of problems (RFC 8555, section 6.7).
const PROBLEM_PREFIX: &str = "urn:ietf:params:acme:error:";

#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error(transparent)]
    Authority(#[from] instant_acme::Error),
    #[error("cannot register an account: {0}")]
    Registration(instant_acme::Error),
    #[error(transparent)]
    Api(#[from] ApiError),
    #[error(transparent)]
    Dns(#[from] DnsError),
    #[error("failed to generate the private key or certificate signing request: {0}")]
    Key(#[from] rcgen::Error),
    #[error("{reason}")]
    Limit { reason: String, until: Time },
    #[error("{problem}; the hostname must point to a node that is reachable on port 80")]
    HttpValidation { problem: String },
    #[error("{problem}; the hostname must point to a node that is reachable on port 80, but {name} has no address yet")]
    NoAddress { problem: String, name: Str },
    #[error("{problem}; the TXT record must reach all name servers within --acme-dns-wait")]
    DnsValidation { problem: String },
    #[error("the certificate authority does not offer the {kind} challenge for {name}")]
    NoChallenge { kind: &'static str, name: Str },
    #[error(
        "the certificate authority did not ask for proof of control over {0}, so an administrator must allow the name \
         in --acme-dns-names"
    )]
    NoProof(Str),
    #[error("an administrator must allow the wildcard {0} in --acme-dns-names")]
    WildcardNotAllowed(Str),
    #[error("Let's Encrypt allows at most {0} names per certificate: split them across several Secrets")]
    TooManyNames(usize),
    #[error("the ACME order has status {0:?}")]
    Status(OrderStatus),
    #[error("the ACME order timed out")]
    TimedOut,
    #[error("Secret kube-system/{0} does not contain a usable ACME account: delete the Secret")]
    UnusableAccount(Str),
    #[error("the Secret was created by another program")]
    ForeignSecret,
    #[error(
        "the certificate was issued but could not be saved to Secret {secret} (the write will be retried): {cause}"
    )]
    Unstored { secret: Str, cause: Box<Error> },
}

impl Error {
    /// Returns the refusal with `Retry-After`, if that is the cause.
    pub(super) fn throttled(&self) -> Option<&Throttled> {
        match self {
            Error::Authority(instant_acme::Error::Other(cause))
            | Error::Registration(instant_acme::Error::Other(cause)) => cause.downcast_ref(),
            _ => None,
        }
    }

    /// Returns whether the authority has responded with this type of problem, such as `rateLimited`.
    pub(super) fn is_problem(&self, name: &str) -> bool {
        let Error::Authority(instant_acme::Error::Api(problem)) = self else { return false };
        problem.r#type.as_deref().and_then(|kind| kind.strip_prefix(PROBLEM_PREFIX)) == Some(name)
    }

    /// Returns whether an order that was ready will never bring a certificate after this error.
    pub(super) fn ends_order(&self) -> bool {
        match self {
            Error::Authority(instant_acme::Error::Api(problem)) => {
                let is_transient = ["serverInternal", "rateLimited", "badNonce"].iter().any(|it| self.is_problem(it));
                !is_transient && problem.status.is_none_or(|status| status < 500)
            }
            // The order has a status outside of RFC 8555. The error page of a proxy would be an error of syntax.
            Error::Authority(instant_acme::Error::Json(error)) => error.is_data(),
            Error::Status(_) | Error::Key(_) => true,
            _ => false,
        }
    }
}
