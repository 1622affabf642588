//! The certificates of the gateway, for its controller.

use std::sync::Arc;
use steersman_application::gateway::{Certificates, KeyPair, Validity};
use steersman_http::auth::pki::{Authority, Identity};

/// The authority of a cluster that has one.
#[derive(Debug)]
pub(super) struct GatewayCertificates(pub(super) Option<Arc<Authority>>);

impl Certificates for GatewayCertificates {
    fn inspect(&self, pair: &KeyPair) -> Result<Validity, String> {
        steersman_gateway::inspect(pair)
    }

    fn issue(&self, host: &str) -> Result<KeyPair, String> {
        let authority = self.0.as_ref().ok_or("the cluster has no authority")?;
        let Identity { certificate, key } = authority.server(&[host], &[]).map_err(|error| error.to_string())?;
        Ok(KeyPair { chain: certificate, key })
    }
}
