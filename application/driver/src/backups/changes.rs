//! The loop that writes a backup after every release and every revoked grant or node.

use super::schedule::Scheduled;
use super::server::Server;
use crate::node_agent::LEASE_NAMESPACE;
use std::convert::Infallible;
use std::time::Duration;
use steersman_application::backups::changes::Milestones;
use steersman_application::client::{ApiError, Client as _, Selection};
use steersman_application::node_registration::is_revoked;
use steersman_application::releases::{ACCESS_NAMESPACE, RELEASE, Release};
use steersman_domain::ports::Scope;
use steersman_domain::{ConfigMap, Kind};

/// The pause after a change. It lets related changes arrive, such as a revoked grant's role bindings in previews.
const SETTLE_TIME: Duration = Duration::from_secs(1);

/// Runs until it is dropped. Changes that happen while a backup is being written lead to one more backup.
pub(super) async fn run(job: &dyn Scheduled, server: &Server) -> Infallible {
    let mut saved = None;
    loop {
        if let Err(error) = save_and_wait(job, server, &mut saved).await {
            tracing::debug!(%error, "failed to watch releases, grants and nodes for backups");
        }
        server.clock.sleep(SETTLE_TIME).await;
    }
}

/// Writes a backup if anything has changed since `saved`, and then waits for the next change.
async fn save_and_wait(job: &dyn Scheduled, server: &Server, saved: &mut Option<Milestones>) -> Result<(), ApiError> {
    let releases = Selection { scope: RELEASE.scope(), ..Selection::default() };
    let grants = Selection { scope: Scope::namespaced(Kind::ServiceAccount, ACCESS_NAMESPACE), ..Selection::default() };
    let nodes = Selection { scope: Scope::namespaced(Kind::ConfigMap, LEASE_NAMESPACE), ..Selection::default() };
    let release_page = server.api.list(&releases).await?;
    let grant_page = server.api.list(&grants).await?;
    let node_page = server.api.list(&nodes).await?;
    let revoked = node_page.items.iter().filter(|stored| stored.typed::<ConfigMap>().is_some_and(|it| is_revoked(it)));
    let current = Milestones::new(
        release_page.items.iter().map(|stored| Release::of(&stored.object)),
        grant_page.items.iter().map(|stored| stored.object.meta().uid.clone()).collect(),
        revoked.map(|stored| stored.key.name.clone()).collect(),
    );
    let changes = saved.as_ref().and_then(|saved| current.changes_since(saved));
    *saved = Some(current);
    if let Some(namespaces) = changes.filter(|_| job.is_responsible()) {
        job.back_up_changes(&namespaces).await;
    }

    let mut releases = server.api.watch(&releases, release_page.revision).await?;
    let mut grants = server.api.watch(&grants, grant_page.revision).await?;
    let mut nodes = server.api.watch(&nodes, node_page.revision).await?;
    tokio::select! {
        biased;
        changes = releases.next() => drop(changes?),
        changes = grants.next() => drop(changes?),
        changes = nodes.next() => drop(changes?),
    }
    Ok(())
}
