//! The steps from an order to the Secret with its certificate.
//!
//! The key is stored before the order is finalized, so the next attempt can fetch a certificate that was issued just
//! before a crash.

use super::account::Signer;
use super::{Attempt, POLLING, TIMEOUT};
use crate::acme::error::Error;
use crate::acme::limits::Action;
use crate::acme::periods::WEEK;
use crate::acme::record::Progress;
use instant_acme::{Order, OrderStatus};
use steersman_application::gateway::KeyPair;
use steersman_domain::Str;

impl Attempt<'_> {
    pub(in crate::acme) async fn run(mut self) -> Result<(), Error> {
        let timeout = TIMEOUT + self.context.settings.dns.as_ref().map(|dns| dns.timeout()).unwrap_or_default();
        let result = tokio::time::timeout(timeout, Box::pin(self.certificate())).await;
        let result = match result {
            Ok(Ok(pair)) => self.store(pair).await,
            Ok(Err(error)) => Err(error),
            Err(_) => Err(Error::TimedOut),
        };
        self.context.remove_txt_records(self.record).await;
        result
    }

    async fn store(&mut self, pair: KeyPair) -> Result<(), Error> {
        let data = [("tls.crt", pair.chain), ("tls.key", pair.key)];
        if let Err(cause) = self.context.secrets.store_data(&self.record.target(), "kubernetes.io/tls", &data).await {
            return Err(Error::Unstored { secret: self.record.secret.clone(), cause: Box::new(cause) });
        }
        self.record.progress = None;
        Ok(())
    }

    /// Returns the certificate of an earlier attempt, or a new one.
    async fn certificate(&mut self) -> Result<KeyPair, Error> {
        // The entry may be from a server with other settings.
        if let Some(name) = self.names.iter().find(|name| name.starts_with('*') && !self.is_dns_name(name)) {
            return Err(Error::WildcardNotAllowed(name.clone()));
        }
        match self.record.progress.clone() {
            Some(Progress::Issued(pair)) => return Ok(pair),
            // The orders of Let's Encrypt expire after a week.
            Some(Progress::Proved { url, key, at }) if self.context.clock.now() < at.after(WEEK) => {
                match self.resume(url, key).await {
                    Err(error) if error.ends_order() => tracing::debug!(%error, "failed to resume an ACME order"),
                    result => return result,
                }
            }
            Some(Progress::Proved { .. }) | None => {}
        }
        self.record.progress = None;

        let (signer, mut order) = self.order_without_proofs().await?;
        self.prove(&signer, &mut order).await?;
        // Only an order that this namespace has proved is kept. The authority may share a pending authorization with
        // the next order, so a kept order could become ready by the proof of another namespace.
        let key = rcgen::KeyPair::generate()?.serialize_pem();
        let at = self.context.clock.now();
        self.record.progress = Some(Progress::Proved { url: order.url().to_owned(), key: key.clone(), at });
        self.save().await?;
        let result = self.finalize(&signer, order, key).await;
        if result.as_ref().is_err_and(Error::ends_order) {
            self.record.progress = None;
        }
        result
    }

    async fn resume(&mut self, url: String, key: String) -> Result<KeyPair, Error> {
        let signer = self.signer().await?;
        let order = signer.account.order(url).await?;
        self.finalize(&signer, order, key).await
    }

    /// Asks for the certificate of a proved order unless that has happened before, and fetches it.
    async fn finalize(&mut self, signer: &Signer, mut order: Order, key: String) -> Result<KeyPair, Error> {
        let status = order.state().status;
        match status {
            OrderStatus::Ready => order.finalize_csr(&signing_request(self.names, &key)?).await?,
            OrderStatus::Processing | OrderStatus::Valid => {}
            OrderStatus::Pending | OrderStatus::Invalid => return Err(Error::Status(status)),
        }
        let pair = KeyPair { chain: order.poll_certificate(&POLLING).await?, key };
        self.charge(Action::Certificate(self.record.names.clone()), WEEK);
        self.record.progress = Some(Progress::Issued(pair.clone()));

        // Without the stored certificate, the order is the only way to it, and a deactivation may invalidate the order.
        // If either step fails, the next order for these names deactivates the proofs.
        if signer.is_shared
            && self.save().await.is_ok()
            && let Ok(mut order) = signer.account.order(order.url().to_owned()).await
            && let Err(error) = self.deactivate_proofs(&mut order).await
        {
            tracing::debug!(%error, "cannot deactivate the authorizations of an ACME order");
        }
        Ok(pair)
    }
}

/// Returns the request for a certificate in DER.
fn signing_request(names: &[Str], key: &str) -> Result<Vec<u8>, rcgen::Error> {
    let mut params = rcgen::CertificateParams::new(Vec::from_iter(names.iter().map(Str::to_string)))?;
    params.distinguished_name = rcgen::DistinguishedName::new();
    Ok(params.serialize_request(&rcgen::KeyPair::from_pem(key)?)?.der().to_vec())
}
