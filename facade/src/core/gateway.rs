//! The certificates of the gateway, for its controller.

use std::sync::Arc;
use steersman_application::gateway::{Certificates, KeyPair, Validity};
use steersman_gateway::acme::{self, AcmeSettings};
use steersman_http::auth::pki::{Authority, Identity};

/// The authorities of a cluster.
#[derive(Debug)]
pub(super) struct GatewayCertificates {
    /// Its own, if it has one.
    pub(super) authority: Option<Arc<Authority>>,
    /// The one at which it orders certificates, if any.
    pub(super) acme: Option<AcmeSettings>,
}

impl Certificates for GatewayCertificates {
    fn inspect(&self, pair: &KeyPair) -> Result<Validity, String> {
        steersman_gateway::inspect(pair)
    }

    fn issue(&self, host: &str) -> Result<KeyPair, String> {
        let authority = self.authority.as_ref().ok_or("the cluster has no authority")?;
        let Identity { certificate, key } = authority.server(&[host], &[]).map_err(|error| error.to_string())?;
        Ok(KeyPair { chain: certificate, key })
    }

    fn has_issued(&self, pair: &KeyPair) -> bool {
        self.authority.as_ref().is_none_or(|authority| authority.has_issued(&pair.chain))
    }

    fn acme_directory(&self) -> Option<&str> {
        self.acme.as_ref().map(acme::directory)
    }

    fn allows_wildcard(&self, namespace: &str, wildcard: &str) -> bool {
        self.acme.as_ref().is_some_and(|settings| acme::allows_wildcard(settings, namespace, wildcard))
    }
}
