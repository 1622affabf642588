//! Standbys that serve one backup or one clone. Their user removes them, or else the next agent does.

use crate::node_agent::volumes::Storage;

/// The start of their names.
const PREFIX: &str = "temporary-";

/// Returns an unused name for a standby that need not outlive this agent.
pub(crate) async fn temporary_name(storage: &Storage) -> String {
    remove_leftovers(storage).await;
    format!("{PREFIX}{:016x}", storage.core.entropy.random())
}

/// Removes the temporary standbys of earlier agents. Later calls only wait for the first one.
pub(crate) async fn remove_leftovers(storage: &Storage) {
    storage.leftover_standbys.get_or_init(|| remove_all(storage)).await;
}

async fn remove_all(storage: &Storage) {
    let Ok(directories) = super::directories(storage) else { return };
    let names = match directories.standbys().await {
        Ok(names) => names,
        Err(error) => return tracing::warn!(%error, "failed to list the node's standbys"),
    };
    for name in names {
        if name.starts_with(PREFIX)
            && let Err(error) = directories.remove_standby(&name).await
        {
            tracing::warn!(standby = %name, %error, "failed to remove a temporary standby");
        }
    }
}
