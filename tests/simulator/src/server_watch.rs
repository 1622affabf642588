//! A watch that ends with its server: a server task reads it and forwards the changes.

use async_trait::async_trait;
use std::future::Future;
use steersman_domain::Revision;
use steersman_domain::ports::{Change, Spawner as _, StoreError, WatchStream};
use steersman_raft::testing::TaskGroup;
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

/// Changes with the progress of the watch.
type Update = Result<(Vec<Change>, Revision), StoreError>;

/// The receiving end.
pub(crate) struct ServerWatch {
    updates: UnboundedReceiver<Update>,
    progress: Revision,
}

impl ServerWatch {
    /// Opens a watch on a server and forwards it.
    pub(crate) fn spawn(
        tasks: &TaskGroup,
        after: Revision,
        open: impl Future<Output = Result<Box<dyn WatchStream>, StoreError>> + Send + 'static,
    ) -> Self {
        // Limited by the number of writes in a run.
        let (sender, updates) = unbounded_channel();
        let forward = async move {
            let mut watch = match open.await {
                Ok(watch) => watch,
                // The receiver may be gone.
                Err(error) => return drop(sender.send(Err(error))),
            };
            loop {
                let next = watch.next().await.map(|changes| (changes, watch.progress()));
                let failed = next.is_err();
                if sender.send(next).is_err() || failed {
                    return;
                }
            }
        };
        tasks.spawn("watch", Box::pin(forward)).detach();
        ServerWatch { updates, progress: after }
    }
}

#[async_trait]
impl WatchStream for ServerWatch {
    async fn next(&mut self) -> Result<Vec<Change>, StoreError> {
        let gone = || StoreError::Unavailable("the server is gone".into());
        let (changes, progress) = self.updates.recv().await.ok_or_else(gone)??;
        self.progress = progress;
        Ok(changes)
    }

    fn progress(&self) -> Revision {
        self.progress
    }
}
