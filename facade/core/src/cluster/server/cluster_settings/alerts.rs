//! The setting for alerts.

use super::decode;
use async_trait::async_trait;
use std::time::Duration;
use steersman_application::cluster_settings::{Lack, Setting};
use steersman_driver::cluster_settings::LocalSetting;
use steersman_http::{ApiService, FindingsSettings};
use tokio::net::TcpStream;

/// The wait for a connection within the host.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Alerts {
    /// Without a webhook, they still have the interval for `/metrics`.
    own: FindingsSettings,
    service: ApiService,
}

impl Alerts {
    pub(super) fn new(own: &FindingsSettings, service: ApiService) -> Self {
        Alerts { own: own.clone(), service }
    }
}

#[async_trait]
impl LocalSetting for Alerts {
    fn setting(&self) -> Setting {
        Setting::Alerts
    }

    fn summary(&self) -> Option<String> {
        (!self.own.webhooks.is_empty()).then(|| self.own.summary())
    }

    fn share(&self) -> Option<String> {
        serde_json::to_string(&self.own).ok()
    }

    fn adopt(&self, value: Option<&str>) -> Result<(), Lack> {
        self.service.set_findings(value.map(decode).transpose()?.unwrap_or_else(|| self.own.clone()));
        Ok(())
    }

    fn failure(&self) -> Option<Lack> {
        let failing = self.service.failing_webhooks();
        let remedy = "Check that the receiver is running and has not revoked the webhook. If the URL has changed, update \
                      --findings-webhook and restart the server.";
        (!failing.is_empty()).then(|| Lack { cause: failing.join("; "), remedy: remedy.into() })
    }

    /// A loopback address from the flags of another server may mean a receiver that only the other host has.
    async fn check(&self) -> Result<(), Lack> {
        if !self.own.webhooks.is_empty() {
            return Ok(());
        }
        for address in self.service.findings_settings().loopback_receivers() {
            let connected = tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(address.as_str())).await;
            if !matches!(connected, Ok(Ok(_))) {
                return Err(Lack {
                    cause: format!("nothing is listening on {address} on that host"),
                    remedy: "Set --findings-webhook to an address that all servers can reach, or run a receiver on \
                        each server."
                        .into(),
                });
            }
        }
        Ok(())
    }
}
