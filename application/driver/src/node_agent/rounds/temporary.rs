//! Standbys that serve one backup or one clone. Their user removes them, or else the next agent does.

use crate::node_agent::shared::Shared;

/// The start of their names.
const PREFIX: &str = "temporary-";

/// Returns an unused name for a standby that need not outlive this agent.
pub(in crate::node_agent) async fn temporary_name(shared: &Shared) -> String {
    remove_leftovers(shared).await;
    format!("{PREFIX}{:016x}", shared.entropy.random())
}

/// Removes the temporary standbys of earlier agents. Later calls only wait for the first one.
pub(in crate::node_agent) async fn remove_leftovers(shared: &Shared) {
    shared.leftover_standbys.get_or_init(|| remove_all(shared)).await;
}

async fn remove_all(shared: &Shared) {
    let Ok(directories) = super::directories(shared) else { return };
    let names = match directories.standbys().await {
        Ok(names) => names,
        Err(error) => return tracing::warn!(%error, "listing the standbys of the node failed"),
    };
    for name in names {
        if name.starts_with(PREFIX)
            && let Err(error) = directories.remove_standby(&name).await
        {
            tracing::warn!(standby = %name, %error, "removing a temporary standby failed");
        }
    }
}
