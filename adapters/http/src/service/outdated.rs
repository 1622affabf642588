//! The clients that still use the old authority during its replacement. Their credentials are in files that no server
//! knows, so only their requests show them.

use crate::auth::pki::rotation::{CredentialStatus, Issue};
use crate::service::ApiService;
use http::StatusCode;
use http::request::Parts;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use steersman_apiserver::access::user::User;
use steersman_apiserver::status::Failure;
use steersman_application::authority::Stage;

/// Time for which a request counts. A client that only watches sends a request at least every ten minutes.
pub(crate) const MEMORY: Duration = Duration::from_secs(600);
/// Maximum number of remembered clients. One is enough to hold up the next stage.
const MAX_CLIENTS: usize = 1000;

/// The clients whose last request had outdated credentials.
#[derive(Default)]
pub(crate) struct OutdatedClients(Mutex<Requests>);

#[derive(Default)]
struct Requests {
    /// The generation of the authority for which the credentials were outdated.
    generation: usize,
    /// The time of the last request by user and address, by the monotonic clock.
    last: BTreeMap<String, Duration>,
}

impl OutdatedClients {
    fn of(&self, generation: usize) -> MutexGuard<'_, Requests> {
        let mut requests = self.0.lock();
        if requests.generation != generation {
            *requests = Requests { generation, last: BTreeMap::new() };
        }
        requests
    }
}

impl ApiService {
    /// Notes the request of a user with a certificate.
    ///
    /// # Errors
    /// If the authority of the certificate was retired since the connection was opened.
    pub(crate) fn check_issuer(&self, parts: &Parts, user: &User) -> Result<(), Failure> {
        let Some((authority, issue)) = self.config().authority.as_ref().zip(parts.extensions.get::<Arc<Issue>>())
        else {
            return Ok(());
        };
        let status = authority.status_of(issue);
        if status == CredentialStatus::Retired {
            let message = "the CA that issued this certificate was retired: get a new kubeconfig";
            return Err(Failure::new(StatusCode::UNAUTHORIZED, "Unauthorized", message));
        }
        // Nodes and servers report their certificates themselves.
        if authority.stage() != Stage::Single && user.node().is_none() && !user.is_server() {
            self.note_client(parts, user, authority.generation(), status == CredentialStatus::Outdated);
        }
        Ok(())
    }

    /// Notes the request of a user with a token that is valid.
    pub(crate) fn note_token(&self, parts: &Parts, user: &User, token: &str) {
        if let Some(authority) = &self.config().authority
            && authority.stage() != Stage::Single
        {
            self.note_client(parts, user, authority.generation(), self.tokens().is_outdated(token));
        }
    }

    fn note_client(&self, parts: &Parts, user: &User, generation: usize, is_outdated: bool) {
        let client = match parts.extensions.get::<SocketAddr>() {
            Some(address) => format!("{} at {}", user.name, address.ip()),
            None => user.name.to_string(),
        };
        let now = self.api().clock().monotonic();
        let mut requests = self.outdated_clients().of(generation);
        requests.last.remove(&client);
        if requests.last.len() >= MAX_CLIENTS {
            requests.last.retain(|_, at| now.saturating_sub(*at) < MEMORY);
        }
        if is_outdated && requests.last.len() < MAX_CLIENTS {
            requests.last.insert(client, now);
        }
    }

    /// Returns the clients whose last request to this server was recent, and had outdated credentials.
    pub(crate) fn recent_outdated_clients(&self, generation: usize) -> Vec<String> {
        let now = self.api().clock().monotonic();
        let requests = self.outdated_clients().of(generation);
        let recent = requests.last.iter().filter(|(_, at)| now.saturating_sub(**at) < MEMORY);
        recent.map(|(client, _)| client.clone()).collect()
    }
}
