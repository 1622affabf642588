//! Joins the settings that servers share to their adapters.

mod acme;
mod alerts;
mod repository;

use super::{ClusterBuilder, DataDirLease};
use crate::core::Core;
use acme::Acme;
use alerts::Alerts;
use repository::Repository;
pub(super) use repository::RepositoryPlan;
use serde::de::DeserializeOwned;
use std::sync::Arc;
use steersman_application::cluster_settings::{Lack, Setting};
use steersman_driver::cluster_settings::{ClusterSettings, LocalSetting};
use steersman_gateway::acme::AcmeSettings;
use steersman_http::ApiService;
use steersman_system::spawn;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// The values that are in effect on a server. They begin as its own flags.
pub(super) struct Settings {
    pub(super) acme: watch::Sender<Option<AcmeSettings>>,
    pub(super) repository: watch::Sender<Option<RepositoryPlan>>,
}

impl Settings {
    pub(super) fn new(options: &ClusterBuilder) -> Self {
        let acme = watch::Sender::new(options.server.acme.clone());
        Settings { acme, repository: watch::Sender::new(RepositoryPlan::of(options)) }
    }

    /// Takes over the settings of the cluster, and returns the loops that follow them and send the alerts.
    pub(super) async fn start(
        &self,
        core: &Arc<Core>,
        service: &ApiService,
        options: &ClusterBuilder,
        data_dir: Option<&DataDirLease>,
        server: &str,
    ) -> Vec<JoinHandle<()>> {
        let settings: Vec<Box<dyn LocalSetting>> = vec![
            Box::new(Alerts::new(&options.server.findings, service.clone())),
            Box::new(Acme::new(self.acme.clone())),
            Box::new(Repository::new(self.repository.clone(), data_dir.map(|lease| lease.dir.path()))),
        ];
        let has_flags = settings.iter().any(|setting| setting.summary().is_some());
        if !has_flags && data_dir.is_none() && !options.shares_database() {
            return Vec::new();
        }
        let mut tasks = Vec::new();
        // The objects of a mirror are those of another cluster.
        if !core.is_mirror {
            let shared = ClusterSettings::new(
                server.into(),
                core.client(),
                core.consensus.clone(),
                core.clock.clone(),
                settings,
            );
            let shared = Arc::new(shared);
            shared.clone().prepare().await;
            for setting in Setting::ALL {
                let shared = shared.clone();
                tasks.push(core.supervised("settings-check", move |_| shared.clone().check(setting)));
            }
            tasks.push(core.supervised("settings", move |_| shared.clone().follow()));
        }
        let service = service.clone();
        tasks.push(core.supervised("findings", move |core| service.send_findings(core.consensus.clone())));
        tasks.into_iter().map(spawn).collect()
    }
}

/// Reads the value of another server. The error of the parser is left out, since it may quote a credential.
fn decode<T: DeserializeOwned>(value: &str) -> Result<T, Lack> {
    serde_json::from_str(value).map_err(|_| Lack {
        cause: "the server does not recognize the value's format".into(),
        remedy: "Upgrade that server to the same release as the others.".into(),
    })
}

/// Sets a value, and wakes its receivers only if it is another one.
fn set<T: PartialEq>(current: &watch::Sender<T>, value: T) {
    if *current.borrow() != value {
        current.send_replace(value);
    }
}
