//! The registrations of all nodes, by which both ends of a tunnel refuse revoked certificates.

use crate::auth::pki::node::NodeCertificate;
use crate::auth::registration::{RETRY_INTERVAL, Registration};
use rustls::CommonState;
use std::collections::BTreeMap;
use std::convert::Infallible;
use steersman_application::client::{ApiError, Client};
use steersman_domain::ports::{Change, Clock};
use steersman_domain::{Stored, Str};
use tokio::sync::watch;

type Registrations = BTreeMap<Str, Registration>;

/// The last known registrations.
#[derive(Default)]
pub(super) struct Revocations {
    registrations: watch::Sender<Registrations>,
    /// True once the servers have listed them.
    pub(super) are_known: watch::Sender<bool>,
}

fn entry(stored: &Stored) -> Option<(Str, Registration)> {
    Some((stored.key.name.clone(), Registration::of(stored)?))
}

impl Revocations {
    /// Follows the registrations until the API refuses the client itself. Returns the reason.
    pub(super) async fn follow(&self, client: &dyn Client, clock: &dyn Clock) -> String {
        loop {
            let Err(error) = self.list_and_watch(client).await;
            tracing::debug!(%error, "failed to watch node registrations");
            if let ApiError::Unauthorized(reason) = error {
                return reason;
            }
            clock.sleep(RETRY_INTERVAL).await;
        }
    }

    async fn list_and_watch(&self, client: &dyn Client) -> Result<Infallible, ApiError> {
        let selection = Registration::selection();
        let page = client.list(&selection).await?;
        self.registrations.send_replace(page.items.iter().filter_map(|stored| entry(stored)).collect());
        self.are_known.send_replace(true);
        let mut changes = client.watch(&selection, page.revision).await?;
        loop {
            for change in changes.next().await? {
                self.registrations.send_modify(|all| {
                    all.remove(&change.key().name);
                    if let Change::Put { after, .. } = &change {
                        all.extend(entry(after));
                    }
                });
            }
        }
    }

    /// Resolves with the reason once the certificate of a connection's peer is revoked: at the first
    /// poll if it already is.
    pub(super) fn of_peer(&self, tls: &CommonState) -> impl Future<Output = String> + Send + use<> {
        let certificate = tls.peer_certificates().and_then(|chain| NodeCertificate::parse(chain.first()?));
        let mut registrations = self.registrations.subscribe();
        async move {
            while let Some(certificate) = &certificate {
                let current = registrations.borrow_and_update().get(certificate.node.as_str()).copied();
                if let Some(reason) = current.and_then(|current| current.refusal(certificate)) {
                    return reason;
                }
                if registrations.changed().await.is_err() {
                    break;
                }
            }
            std::future::pending().await
        }
    }
}
