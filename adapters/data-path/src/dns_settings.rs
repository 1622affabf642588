//! Gives the DNS server of this host the own names and forwarders in the ConfigMap of the cluster.

use super::RETRY_INTERVAL;
use super::events::{COMPONENT, Warning};
use parking_lot::RwLock;
use std::convert::Infallible;
use std::sync::Arc;
use steersman_application::client::{ApiError, Client, Selection, WriteOptions, only};
use steersman_application::controllers::fnv64;
use steersman_application::network::services::DNS_SETTINGS;
use steersman_domain::ports::{Change, Clock, Scope};
use steersman_domain::selector::{FieldRequirement, FieldSelector};
use steersman_domain::{CLUSTER_DOMAIN, ConfigMap, Kind, Stored};
use steersman_network::dns::{CustomNames, Zone};
use tokio::sync::oneshot;

/// The problems that an Event spells out.
const MAX_NAMED_PROBLEMS: usize = 5;

/// The follower of the ConfigMap.
pub(crate) struct DnsSettings {
    pub(crate) zone: Arc<RwLock<Zone>>,
    pub(crate) client: Arc<dyn Client>,
    pub(crate) clock: Arc<dyn Clock>,
}

/// Returns what is valid in a ConfigMap, and a message about the rest.
fn parse(settings: &ConfigMap) -> (CustomNames, Option<String>) {
    let mut custom = CustomNames::default();
    let mut problems = Vec::new();
    for (key, text) in settings.data.iter() {
        let add = match key.as_str() {
            "hosts" => CustomNames::add_hosts,
            "forwarders" => CustomNames::add_forwarders,
            _ => {
                problems.push(format!("the key {key} (use hosts or forwarders)"));
                continue;
            }
        };
        for (index, line) in text.lines().enumerate() {
            if let Err(error) = add(&mut custom, line, CLUSTER_DOMAIN) {
                problems.push(format!("line {} of {key} ({error})", index + 1));
            }
        }
    }
    problems.extend(settings.binary_data.keys().map(|key| format!("the binaryData key {key} (use data)")));
    if problems.len() > MAX_NAMED_PROBLEMS {
        let more = problems.split_off(MAX_NAMED_PROBLEMS).len();
        problems.push(format!("and {more} more"));
    }
    let message =
        if problems.is_empty() { None } else { Some(format!("the DNS server ignores {}", problems.join(", "))) };
    (custom, message)
}

impl DnsSettings {
    /// Follows the ConfigMap until its future is dropped. `listed` is dropped once the zone has its content.
    pub(crate) async fn follow(self, listed: oneshot::Sender<()>) {
        let mut listed = Some(listed);
        loop {
            let Err(error) = self.list_and_watch(&mut listed).await;
            tracing::debug!(%error, "failed to watch the DNS settings");
            self.clock.sleep(RETRY_INTERVAL).await;
        }
    }

    async fn list_and_watch(&self, listed: &mut Option<oneshot::Sender<()>>) -> Result<Infallible, ApiError> {
        let (namespace, name) = DNS_SETTINGS;
        let named = FieldRequirement { path: "metadata.name".into(), value: name.into(), equal: true };
        let scope = Scope::namespaced(Kind::ConfigMap, namespace);
        let selection = Selection { scope, fields: FieldSelector(vec![named]), ..Selection::default() };
        let page = self.client.list(&selection).await?;
        self.apply(page.items.first().map(|stored| &**stored)).await;
        *listed = None;
        let mut changes = self.client.watch(&selection, page.revision).await?;
        loop {
            match changes.next().await?.last() {
                Some(Change::Put { after, .. }) => self.apply(Some(after)).await,
                Some(Change::Delete { .. }) => self.apply(None).await,
                None => {}
            }
        }
    }

    async fn apply(&self, stored: Option<&Stored>) {
        let settings = stored.and_then(|stored| stored.typed::<ConfigMap>());
        let (custom, message) = settings.map(|settings| parse(settings)).unwrap_or_default();
        self.zone.write().customize(custom);
        let Some((settings, message)) = settings.zip(message) else { return };
        let about = &settings.metadata;
        let id = fnv64(&[about.uid.as_str(), &about.resource_version.0.to_string()]);
        let warning = Warning { kind: "ConfigMap", about, action: "Read", reason: "InvalidDnsSettings", message };
        let options = WriteOptions { field_manager: COMPONENT.into(), ..WriteOptions::default() };
        if let Err(error) = only(self.client.write(vec![warning.create(id, self.clock.now())], &options).await) {
            tracing::debug!(%error, "failed to record an Event for the DNS settings; another host may have recorded it already");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn message(data: serde_json::Value) -> Option<String> {
        parse(&serde_json::from_value(json!({"data": data})).unwrap()).1
    }

    #[test]
    fn what_is_ignored_is_named_with_its_place() {
        assert_eq!(message(json!({"hosts": "192.0.2.1 nas.home\n", "forwarders": "corp 192.0.2.53"})), None);
        let expected = "the DNS server ignores the key Corefile (use hosts or forwarders), \
             line 2 of hosts (\"nas\" is not a valid IP address)";
        assert_eq!(message(json!({"Corefile": "", "hosts": "\nnas 192.0.2.1"})).unwrap(), expected);
        assert!(message(json!({"forwarders": "corp\n".repeat(100)})).unwrap().ends_with("addresses), and 95 more"));
    }
}
