//! Everything that the next stage of the authority would break.

use crate::auth::pki::Authority;
use crate::call::Call;
use crate::client::authority::ServerReport;
use crate::service::outdated::MEMORY;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::authority::{
    CERTIFICATES, Dependent, DependentKind, NODE_AUTHORITIES, NODE_AUTHORITIES_SINCE, Stage,
};
use steersman_application::client::{ApiError, Client as _, Selection};
use steersman_application::controllers::cluster::token_secrets::TOKEN_SECRET;
use steersman_application::controllers::cluster::tokens::JOIN_TOKEN;
use steersman_application::pod::config::{account_automounts, pod_automounts};
use steersman_application::service_account::account_of;
use steersman_domain::ports::Scope;
use steersman_domain::{Node, Pod, Resource, Secret, ServiceAccount, Str, Time};

/// Time from the confirmation of a node until its pods use their new tokens. The agent writes them after its next
/// heartbeat, and client-go reads the file once a minute.
const TOKEN_RELOAD: Duration = Duration::from_secs(90);

fn dependent(kind: DependentKind, name: impl Into<String>, reason: impl Into<String>) -> Dependent {
    Dependent { kind, name: name.into(), reason: reason.into() }
}

/// Returns whether a node has a certificate, as every node with a port has. Simulated nodes have neither.
fn has_certificate(node: &Node) -> bool {
    node.status.daemon_endpoints.kubelet_endpoint.port != 0
}

/// Returns why a server is not ready for the stage after that of `own`. It may be in that stage already.
fn server_problem(own: &ServerReport, other: &ServerReport) -> Option<&'static str> {
    let is_level = other.stage == own.stage && other.trusted == own.trusted;
    let is_ahead = match own.stage {
        Stage::Single => other.stage == Stage::Trusting && other.trusted.first() == own.trusted.first(),
        Stage::Trusting => other.stage == Stage::Issuing && other.trusted.first() == own.trusted.last(),
        Stage::Issuing => other.stage == Stage::Single && other.trusted.first() == own.trusted.first(),
    };
    if !is_level && !is_ahead {
        Some("missed the last rotation step: run the last `steer authority` command again")
    } else if !other.is_confirmed {
        Some("has not reissued all of its certificates: check its log, then run the last command again")
    } else {
        None
    }
}

impl Call<'_> {
    pub(super) async fn dependents(&self, authority: &Authority) -> Result<Vec<Dependent>, ApiError> {
        let own = self.server_report(authority);
        let mut dependents = self.dependent_servers_and_clients(&own).await;
        if own.stage == Stage::Single {
            return Ok(dependents);
        }
        let trusted = own.trusted.join(",");
        let mut confirmed = BTreeMap::new();
        for node in self.every::<Node>().await? {
            let annotations = &node.metadata.annotations;
            let since = annotations.get(NODE_AUTHORITIES_SINCE).and_then(|since| Time::parse(since).ok());
            if let Some(since) = since
                && annotations.get(NODE_AUTHORITIES).is_some_and(|theirs| theirs.as_str() == trusted)
            {
                confirmed.insert(node.metadata.name.clone(), since);
            } else if has_certificate(&node) {
                let reason = "has not confirmed the last step: wait and repeat that command, start or update its agent, \
                    or delete the node";
                dependents.push(dependent(DependentKind::Node, node.metadata.name.as_str(), reason));
            }
        }
        dependents.extend(self.dependent_secrets(authority).await?);
        dependents.extend(self.dependent_pods(own.stage, &confirmed).await?);
        Ok(dependents)
    }

    async fn dependent_servers_and_clients(&self, own: &ServerReport) -> Vec<Dependent> {
        let mut reports = vec![(Str::from("(the responding server)"), Ok(own.clone()))];
        if let Some(peers) = &self.service.config().peers {
            let others = peers.all_others().await.into_iter();
            let asked = others.map(|(name, client)| async move {
                let report = async move { client?.server_report().await };
                (name, report.await)
            });
            reports.extend(join_all(asked).await);
        }
        let mut dependents = Vec::new();
        let mut clients = BTreeSet::new();
        for (name, report) in reports {
            match report {
                Ok(report) => {
                    let problem = server_problem(own, &report);
                    dependents.extend(problem.map(|reason| dependent(DependentKind::Server, name.as_str(), reason)));
                    clients.extend(report.outdated_clients);
                }
                Err(error) => {
                    let reason = format!("did not report its status ({error}): start, update or remove it");
                    dependents.push(dependent(DependentKind::Server, name.as_str(), reason));
                }
            }
        }
        let minutes = MEMORY.as_secs() / 60;
        let reason = format!(
            "used outdated credentials in the last {minutes} minutes: give this client a new kubeconfig, or restart \
             its pod"
        );
        dependents.extend(clients.into_iter().map(|client| dependent(DependentKind::Client, client, reason.as_str())));
        dependents
    }

    async fn dependent_secrets(&self, authority: &Authority) -> Result<Vec<Dependent>, ApiError> {
        let current = STANDARD.encode(authority.certificate());
        let mut dependents = Vec::new();
        for secret in self.every::<Secret>().await? {
            let name = format!("{}/{}", secret.metadata.namespace, secret.metadata.name);
            if secret.kind == JOIN_TOKEN && authority.stage() == Stage::Trusting {
                let reason = "names the old authority: use it, or delete this Secret";
                dependents.push(dependent(DependentKind::JoinToken, name, reason));
            } else if secret.kind == TOKEN_SECRET
                && secret.data.get(CERTIFICATES).is_some_and(|theirs| theirs.as_str() != current)
            {
                let reason =
                    "has a token from before the last step: wait, or delete it if it is immutable or has no account";
                dependents.push(dependent(DependentKind::Secret, name, reason));
            }
        }
        Ok(dependents)
    }

    /// `confirmed` has the time at which each node has entered the stage.
    async fn dependent_pods(&self, stage: Stage, confirmed: &BTreeMap<Str, Time>) -> Result<Vec<Dependent>, ApiError> {
        let mut dependents = Vec::new();
        for pod in self.every::<Pod>().await? {
            let Some(since) = confirmed.get(&pod.spec.node_name) else { continue };
            let is_older = pod.status.start_time.is_some_and(|started| started.truncated() <= *since);
            if !is_older || pod.is_terminal() || pod.metadata.is_deleting() || !self.has_token(&pod).await {
                continue;
            }
            let name = format!("{}/{}", pod.metadata.namespace, pod.metadata.name);
            let left = since.after(TOKEN_RELOAD).since(self.api().now());
            if stage == Stage::Trusting {
                let reason = "may have read ca.crt before it had the new authority: restart it if it calls the API";
                dependents.push(dependent(DependentKind::Pod, name, reason));
            } else if !left.is_zero() {
                let reason = format!("may not have read its new token yet: wait {} s", left.as_secs() + 1);
                dependents.push(dependent(DependentKind::Pod, name, reason));
            }
        }
        Ok(dependents)
    }

    async fn has_token(&self, pod: &Pod) -> bool {
        if let Some(automounts) = pod_automounts(pod) {
            return automounts;
        }
        let account = self.api().get_local(&account_of(pod)).await.ok();
        account.as_ref().and_then(|stored| stored.typed::<ServiceAccount>()).is_none_or(|it| account_automounts(it))
    }

    async fn every<T: Resource>(&self) -> Result<Vec<Arc<T>>, ApiError> {
        let page = self.api().list(&Selection { scope: Scope::kind(T::KIND), ..Selection::default() }).await?;
        Ok(page.items.iter().filter_map(|stored| stored.typed::<T>().cloned()).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(stage: Stage, trusted: &[&str]) -> ServerReport {
        let trusted = trusted.iter().map(|name| (*name).to_owned()).collect();
        ServerReport { stage, trusted, is_confirmed: true, outdated_clients: Vec::new() }
    }

    #[test]
    fn a_server_may_be_one_stage_ahead_and_none_behind() {
        let stages = [
            report(Stage::Single, &["old"]),
            report(Stage::Trusting, &["old", "new"]),
            report(Stage::Issuing, &["new", "old"]),
            report(Stage::Single, &["new"]),
        ];
        for (at, own) in stages.iter().enumerate() {
            for (other_at, other) in stages.iter().enumerate() {
                let is_ready = other_at == at || other_at == at + 1;
                assert_eq!(server_problem(own, other).is_none(), is_ready, "{own:?} and {other:?}");
            }
        }
        assert!(server_problem(&stages[1], &report(Stage::Trusting, &["old", "rival"])).is_some());
        assert!(server_problem(&stages[1], &ServerReport { is_confirmed: false, ..stages[1].clone() }).is_some());
    }
}
