//! Counts the servers for the fencing controller.

use super::Core;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::controllers::cluster::api_access::ApiBoard;
use steersman_application::fencing::Servers;
use steersman_domain::ports::{Clock, Consensus};
use steersman_driver::spawner::Task;

/// Interval between two counts. The controller looks at the pods of a node with each heartbeat, which is as frequent.
const COUNT_INTERVAL: Duration = Duration::from_secs(10);

impl Core {
    /// Keeps the number of servers up to date for as long as the controllers run.
    pub(super) fn with_server_count(&self, controllers: Task) -> Task {
        if !self.counts_servers {
            return controllers;
        }
        let count =
            count(self.consensus.clone(), self.clock.clone(), self.api_access.clone(), self.config.patience.pods);
        Box::pin(async move {
            tokio::select! {
                biased;
                never = count => match never {},
                () = controllers => {}
            }
        })
    }
}

async fn count(
    consensus: Arc<dyn Consensus>,
    clock: Arc<dyn Clock>,
    board: Arc<ApiBoard>,
    default_toleration: Duration,
) -> Infallible {
    loop {
        board.set_servers(Servers { count: consensus.members().await.len(), default_toleration });
        clock.sleep(COUNT_INTERVAL).await;
    }
}
