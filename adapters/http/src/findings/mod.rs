//! Runs the diagnoses for requests, and connects the service to `steersman_notifications`, which reports findings as
//! metrics and alerts.

mod workers;

use crate::handlers::diagnosis::reader_of;
use crate::service::ApiService;
use std::sync::Arc;
use steersman_diagnosis::{Subject, Survey};
use steersman_domain::Time;
use steersman_domain::ports::Consensus;
use steersman_driver::api::Api;
use steersman_driver::spawner::Task;
use steersman_notifications::{FindingsSettings, Monitor, Server};
use workers::on_own_thread;

impl ApiService {
    /// Returns the loop that sends findings to the webhooks of the settings. No receiver delays another one.
    pub fn send_findings(&self, consensus: Arc<dyn Consensus>) -> Task {
        steersman_notifications::send_findings(self.monitored(), consensus)
    }

    /// Replaces the settings for findings while the service runs.
    pub fn set_findings(&self, settings: FindingsSettings) {
        self.findings().set(settings);
    }

    /// Returns a sentence for each webhook that keeps rejecting alerts or cannot be reached.
    pub fn failing_webhooks(&self) -> Vec<String> {
        self.findings().failing_webhooks()
    }

    /// Returns the settings for findings that are in effect.
    pub fn findings_settings(&self) -> FindingsSettings {
        self.findings().settings()
    }

    /// Starts a diagnosis if one is due, and waits a short time for it to finish.
    pub(crate) async fn refresh_findings(&self) {
        steersman_notifications::refresh(&self.monitored()).await;
    }

    fn monitored(&self) -> Arc<dyn Server> {
        Arc::new(MonitoredService(self.clone()))
    }
}

/// Implements the port without adding it to the public API of [`ApiService`].
struct MonitoredService(ApiService);

#[async_trait::async_trait]
impl Server for MonitoredService {
    fn api(&self) -> &Api {
        self.0.api()
    }

    fn monitor(&self) -> &Monitor {
        self.0.findings()
    }

    fn is_mirror(&self) -> bool {
        self.0.mirrored().is_some()
    }

    fn source_lost_since(&self) -> Option<Time> {
        self.0.source_lost_since()
    }

    async fn survey(&self, time: Time) -> Option<Survey> {
        let mut stopping = self.0.stopping();
        let stopped = async move { _ = stopping.wait_for(|stop| *stop).await };
        on_own_thread(Box::pin(survey(self.0.clone(), time)), stopped).await
    }
}

async fn survey(service: ApiService, time: Time) -> Survey {
    let namespaces = service.mirrored().map(|mirror| mirror.coverage.borrow().namespaces.clone()).unwrap_or_default();
    let subject = if namespaces.is_empty() { Subject::Cluster } else { Subject::Namespaces(namespaces) };
    Survey::of(&reader_of(&service), &subject, time).await
}
