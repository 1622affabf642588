//! The lines of `steer cluster status` about the settings of the cluster.

use crate::client::{Api, ApiRequest, has_status};
use steersman_application::cluster_settings::{Record, Setting, record_key};
use steersman_domain::ConfigMap;

/// Returns the settings that hold on the servers with these names, and their problems.
pub(super) async fn describe(api: &Api, servers: &[&str]) -> String {
    let lines = match read(api).await {
        Ok(record) => lines(&record, servers),
        Err(error) if has_status(&error, 404) => Vec::new(),
        Err(error) => vec![format!("failed to read the cluster settings: {error:#}")],
    };
    lines.into_iter().map(|line| line + "\n").collect()
}

async fn read(api: &Api) -> anyhow::Result<Record> {
    let key = record_key();
    // The status is needed most without a quorum, when only such a read gets a response.
    let path = format!("/api/v1/namespaces/{}/configmaps/{}?resourceVersion=0", key.namespace, key.name);
    let map: ConfigMap = serde_json::from_value(api.json(ApiRequest::get(path)).await?)?;
    Ok(Record::of(&map))
}

fn lines(record: &Record, servers: &[&str]) -> Vec<String> {
    let mut lines = Vec::new();
    for setting in Setting::ALL {
        for (summary, value) in record.in_use(setting) {
            lines.push(format!("{}: {summary}", setting.name()));
            let has_left = !value.sources.iter().any(|source| servers.contains(source));
            let sources = Vec::from_iter(value.sources).join(", ");
            let left = if has_left { " (removed)" } else { "" };
            lines.push(format!("  set by {sources}{left}, in use on {}", value.users.join(", ")));
        }
    }
    for problem in record.problems() {
        lines.push(problem.cause);
        lines.push(format!("  {}", problem.remedy));
    }
    for server in servers.iter().filter(|server| !record.has_server(server)) {
        lines.push(format!("server {server} has not applied the settings"));
        lines.push("  Start it if it is stopped.".to_owned());
    }
    lines
}
