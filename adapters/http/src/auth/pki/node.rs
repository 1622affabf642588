//! The registration in the certificate of a node.

use super::{Authority, MAX_BACKDATING, PkiError, invalid, node_params, peer};
use rcgen::{CertificateSigningRequestParams, DnType};
use steersman_domain::Time;

/// Prefix of the organizational unit that has the time of the registration, in microseconds.
const REGISTERED: &str = "registered:";

/// The node that a certificate names, and the registration that it belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NodeCertificate {
    pub(crate) node: String,
    /// Time at which the node joined. Renewals keep it. Certificates without one, such as those of
    /// earlier releases, have the time at which they were issued.
    pub(crate) registered: Time,
}

impl NodeCertificate {
    /// Parses a verified certificate (DER). Returns `None` unless it is that of a node.
    pub(crate) fn parse(der: &[u8]) -> Option<Self> {
        let peer = peer(der).filter(|peer| peer.groups.iter().any(|group| group == "system:nodes"))?;
        let node = peer.user.strip_prefix("system:node:")?.to_owned();
        let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
        let mut units = certificate.subject().iter_organizational_unit();
        let stated = units.find_map(|unit| unit.as_str().ok()?.strip_prefix(REGISTERED)?.parse().ok());
        let from = certificate.validity().not_before.timestamp();
        let validity = certificate.validity().not_after.timestamp() - from;
        // Reverses the backdating, which adds a tenth to a short lifetime.
        let issued = Time::from_secs(from + MAX_BACKDATING.whole_seconds().min(validity / 11));
        Some(NodeCertificate { node, registered: stated.map_or(issued, Time::from_micros) })
    }
}

impl Authority {
    /// Signs a certificate request for a node. With the certificate the node authenticates to the
    /// API and to other nodes, and serves other nodes. Names in the request are ignored.
    ///
    /// # Errors
    /// If the request is invalid, or its signature does not match the key.
    pub fn sign_node(&self, request: &str, node: &str) -> Result<String, PkiError> {
        self.sign_registered_node(request, node, None)
    }

    /// Signs as [`Authority::sign_node`] does, for the registration of this time.
    pub(crate) fn sign_registered_node(
        &self,
        request: &str,
        node: &str,
        registered: Option<Time>,
    ) -> Result<String, PkiError> {
        let fail = |e: rcgen::Error| invalid("certificate request")(e.to_string());
        let request = CertificateSigningRequestParams::from_pem(request).map_err(fail)?;
        let mut params = node_params(&[node]).map_err(fail)?;
        if let Some(time) = registered {
            params.distinguished_name.push(DnType::OrganizationalUnitName, format!("{REGISTERED}{}", time.micros()));
        }
        Ok(self.issue_for(self.node_lifetime, params, &request.public_key).map_err(fail)?.pem())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::auth::pki::generate_key;
    use rcgen::CertificateParams;
    use rustls_pki_types::CertificateDer;
    use rustls_pki_types::pem::PemObject as _;
    use std::sync::Arc;
    use std::time::Duration;
    use steersman_domain::ports::Clock as _;
    use steersman_domain::testing::ManualClock;

    fn parse(pem: &str) -> Option<NodeCertificate> {
        NodeCertificate::parse(&CertificateDer::from_pem_slice(pem.as_bytes()).expect("a certificate"))
    }

    #[test]
    fn a_certificate_without_a_registration_counts_from_its_issue() {
        let clock = Arc::new(ManualClock::default());
        let request = CertificateParams::default().serialize_request(&generate_key().expect("a key"));
        let request = request.and_then(|request| request.pem()).expect("a request");
        for lifetime in [100, 36_000, 365 * 24 * 3600].map(Duration::from_secs) {
            let authority = Authority::generate().expect("made").with_clock(clock.clone()).with_node_lifetime(lifetime);
            let registered = |time| {
                let signed = authority.sign_registered_node(&request, "n1", time).expect("signed");
                parse(&signed).expect("of a node").registered
            };
            assert_eq!(registered(None), clock.now().truncated());
            assert_eq!(registered(Some(Time::from_micros(7))), Time::from_micros(7));
            assert_eq!(parse(&authority.client("system:node:n1", "other").expect("issued").certificate), None);
        }
    }
}
