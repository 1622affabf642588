//! Additional names and addresses for the API's certificate.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;
use steersman_domain::names;

/// A DNS name or IP address that clients use to reach the API. See
/// [`ClusterBuilder::tls_sans`](super::ClusterBuilder::tls_sans).
///
/// ```
/// let name: steersman::TlsSan = "K8s.example.com".parse()?;
/// assert_eq!(name.to_string(), "k8s.example.com");
/// # Ok::<(), steersman::InvalidTlsSan>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsSan(pub(super) Subject);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Subject {
    Name(String),
    Address(IpAddr),
}

/// An error returned when a string is not a valid [`TlsSan`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidTlsSan {
    /// The string is `0.0.0.0` or `::`.
    #[error("{0} means all addresses, so clients cannot connect to it: specify one address")]
    Unspecified(IpAddr),
    /// The string is something else, such as a URL.
    #[error("write a DNS name or an IP address without scheme and port, such as k8s.example.com or 203.0.113.7")]
    Form,
}

impl FromStr for TlsSan {
    type Err = InvalidTlsSan;

    fn from_str(text: &str) -> Result<Self, InvalidTlsSan> {
        let text = text.trim();
        if let Ok(address) = text.parse::<IpAddr>() {
            if address.is_unspecified() {
                return Err(InvalidTlsSan::Unspecified(address));
            }
            return Ok(TlsSan(Subject::Address(address)));
        }
        let name = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
        let domain = name.strip_prefix("*.").unwrap_or(&name);
        // A name that ends in a number is a mistyped address, and no client would match it.
        let ends_in_number = domain.rsplit('.').next().is_some_and(|label| label.bytes().all(|c| c.is_ascii_digit()));
        let has_valid_labels = domain.split('.').all(|label| names::label(label).is_ok());
        // Clients match no wildcard for a whole top-level domain.
        let is_too_wide = name.starts_with("*.") && !domain.contains('.');
        if ends_in_number || is_too_wide || !has_valid_labels || names::subdomain(domain).is_err() {
            return Err(InvalidTlsSan::Form);
        }
        Ok(TlsSan(Subject::Name(name)))
    }
}

impl fmt::Display for TlsSan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Subject::Name(name) => f.write_str(name),
            Subject::Address(address) => write!(f, "{address}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_addresses_are_accepted_in_their_canonical_form() {
        let cases = [
            ("K8s.Team.test.", "k8s.team.test"),
            ("*.team.test", "*.team.test"),
            (" 192.0.2.7", "192.0.2.7"),
            ("2001:DB8::7", "2001:db8::7"),
        ];
        for (text, canonical) in cases {
            assert_eq!(text.parse::<TlsSan>().expect(text).to_string(), canonical);
        }
    }

    #[test]
    fn a_text_that_no_client_could_match_is_refused() {
        let long = format!("{}.test", "a".repeat(64));
        for text in [
            "",
            "*",
            "*.test",
            "a.*.test",
            "https://a.test",
            "a.test:6443",
            "192.0.2.300",
            "192.0.2.0/24",
            "ä.test",
            &long,
        ] {
            assert_eq!(text.parse::<TlsSan>(), Err(InvalidTlsSan::Form), "{text}");
        }
        assert!(matches!("0.0.0.0".parse::<TlsSan>(), Err(InvalidTlsSan::Unspecified(_))));
    }
}
