//! The kubeconfig in the data directory. It lists all servers, so that clients survive the loss of
//! this one, and its client certificate is renewed.

use crate::core::Core;
use parking_lot::Mutex;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::Str;
use steersman_domain::ports::Task;
use steersman_http::auth::pki::{Authority, Identity, PkiError, write_private};

/// Interval between checks of the server list.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// The kubeconfig of an administrator.
pub(super) struct Kubeconfig {
    authority: Arc<Authority>,
    /// URL of this server.
    server: String,
    path: Option<PathBuf>,
    content: Mutex<KubeconfigContent>,
}

/// The parts of the file that change.
#[derive(Clone)]
struct KubeconfigContent {
    admin: Identity,
    /// URLs of the other servers.
    others: Vec<Str>,
}

impl Kubeconfig {
    /// Issues a client certificate, and writes the kubeconfig to `path` if there is one.
    pub(super) fn new(authority: Arc<Authority>, server: String, path: Option<PathBuf>) -> Result<Self, PkiError> {
        let content = Mutex::new(KubeconfigContent { admin: admin(&authority)?, others: Vec::new() });
        let kubeconfig = Kubeconfig { authority, server, path, content };
        kubeconfig.update(|_| {})?;
        Ok(kubeconfig)
    }

    fn content(&self) -> KubeconfigContent {
        self.content.lock().clone()
    }

    /// Returns the kubeconfig as YAML.
    pub(super) fn text(&self) -> String {
        self.render(&self.content())
    }

    fn render(&self, content: &KubeconfigContent) -> String {
        self.authority.kubeconfig(&self.server, &content.others, &content.admin)
    }

    /// Returns the client certificate of the administrator (PEM).
    pub(super) fn certificate(&self) -> String {
        self.content().admin.certificate
    }

    /// Applies a change, once the file has been written.
    fn update(&self, change: impl FnOnce(&mut KubeconfigContent)) -> Result<(), PkiError> {
        let mut content = self.content.lock();
        let mut new = content.clone();
        change(&mut new);
        if let Some(path) = &self.path {
            write_private(path, &self.render(&new))?;
        }
        *content = new;
        Ok(())
    }

    /// Issues a new client certificate, and returns it (PEM).
    pub(super) fn renew(&self) -> Result<String, PkiError> {
        let admin = admin(&self.authority)?;
        let certificate = admin.certificate.clone();
        self.update(|content| content.admin = admin)?;
        Ok(certificate)
    }

    /// Rewrites the file whenever the set of servers changes.
    pub(super) fn run(self: Arc<Self>, core: &Core) -> Task {
        let consensus = core.consensus.clone();
        let clock = core.clock.clone();
        Box::pin(async move {
            loop {
                let local_name = consensus.state().await.member;
                let members = consensus.members().await.into_iter();
                let others = members.filter(|other| other.name != local_name && !other.address.is_empty());
                let others: Vec<Str> = others.map(|other| other.address).collect();
                if others != self.content().others
                    && let Err(error) = self.update(|content| content.others = others)
                {
                    tracing::warn!(%error, "cannot update the servers in the kubeconfig");
                }
                clock.sleep(POLL_INTERVAL).await;
            }
        })
    }
}

fn admin(authority: &Authority) -> Result<Identity, PkiError> {
    authority.client("steersman-admin", "system:masters")
}
