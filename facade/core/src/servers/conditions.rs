//! Health of the servers: logs a line for each event that matters to operators, and determines the
//! response of `/readyz`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::Str;
use steersman_domain::ports::{Clock, Consensus, GroupStatus, Leadership, Membership, ServerRole};
use steersman_http::ApiService;
use steersman_store::WriteThroughStore;

/// Log target of these lines, which is enabled by default.
const EVENTS: &str = "steersman::events";
/// Interval between checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Time without a leader, or without contact to a server, before it is reported. An election takes
/// less.
const REPORT_DELAY: Duration = Duration::from_secs(3);

/// The health check of the servers.
#[derive(Clone)]
pub(crate) struct ConditionReporter {
    pub(crate) consensus: Arc<dyn Consensus>,
    /// `None`: the store is not replicated.
    pub(crate) membership: Option<Arc<dyn Membership>>,
    pub(crate) repositories: Option<Arc<WriteThroughStore>>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) service: ApiService,
}

/// The state of the servers at one time, as far as this one knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Health {
    term: u64,
    leader: Option<Str>,
    /// Servers that the leader cannot reach. Only the leader has this information.
    unreachable: BTreeSet<Str>,
    /// The problem of a server that has no others to replace it.
    problem: Option<String>,
}

impl Health {
    fn is_ready(&self) -> bool {
        self.leader.is_some() && self.problem.is_none()
    }

    /// Returns the events since an earlier state.
    fn events_since(&self, before: &Health) -> Vec<String> {
        let mut events = Vec::new();
        match (&before.leader, &self.leader) {
            (Some(_), None) => events.push(
                "no leader elected: a majority of the servers is unreachable, and writes are rejected until a majority \
                 is available"
                    .to_owned(),
            ),
            (former, Some(leader)) if former.as_ref() != Some(leader) || before.term != self.term => {
                events.push(format!("{leader} is the leader in term {}", self.term));
            }
            _ => {}
        }
        let is_same = before.leader == self.leader;
        events
            .extend(self.unreachable.difference(&before.unreachable).map(|server| format!("{server} is unreachable")));
        let back = before.unreachable.difference(&self.unreachable).filter(|_| is_same);
        events.extend(back.map(|server| format!("{server} is reachable again")));
        events
    }
}

/// Returns the servers that the leader has not reached for a while. For a server that it never
/// reached, the time counts from the start of its term.
fn unreachable_servers(status: &GroupStatus, tenure: Duration) -> BTreeSet<Str> {
    let others = status.servers.iter().filter(|server| server.role != ServerRole::Leader);
    others
        .filter(|server| server.heard.unwrap_or(tenure) > REPORT_DELAY)
        .map(|server| server.member.name.clone())
        .collect()
}

impl ConditionReporter {
    /// Checks the servers while it is polled.
    pub(crate) async fn watch(self) {
        let mut before = None::<Health>;
        let mut leader_since = None;
        let mut leaderless = None;
        loop {
            let leadership = self.consensus.leadership();
            let now = self.clock.monotonic();
            let tenure = leadership.is_self.then(|| now.saturating_sub(*leader_since.get_or_insert(now)));
            if tenure.is_none() {
                leader_since = None;
            }
            let mut health = self.check(&leadership, tenure).await;
            let missing = *leaderless.get_or_insert(now);
            match &before {
                _ if leadership.leader.is_some() => leaderless = None,
                // An election is normally over within this time.
                Some(before) if now.saturating_sub(missing) < REPORT_DELAY => health.clone_from(before),
                _ => {}
            }
            if before.as_ref() != Some(&health) {
                let former = before.unwrap_or_default();
                self.service.set_ready(health.is_ready());
                // A single server reports nothing about itself.
                if self.consensus.members().await.len() > 1 {
                    health.events_since(&former).iter().for_each(|event| tracing::info!(target: EVENTS, "{event}"));
                    if former.leader.is_some() && health.leader.is_none() {
                        self.log_troubles().await;
                    }
                }
                before = Some(health);
            }
            tokio::select! {
                biased;
                () = self.clock.sleep(CHECK_INTERVAL) => {}
                () = self.changed(&leadership) => {}
            }
        }
    }

    /// Names the servers for which an election waits.
    async fn log_troubles(&self) {
        let Some(group) = &self.membership else { return };
        let troubles = group.troubles().await;
        for server in group.status().await.servers {
            if let Some(trouble) = troubles.get(&server.id) {
                tracing::info!(target: EVENTS, "{}: {trouble}", server.member.name);
            }
        }
    }

    /// Completes when the leadership has changed, and never if the consensus returns the known one, as a mock does.
    async fn changed(&self, known: &Leadership) {
        if self.consensus.changed(known).await == *known {
            std::future::pending::<()>().await;
        }
    }

    async fn check(&self, leadership: &Leadership, tenure: Option<Duration>) -> Health {
        let leader = leadership.leader.as_ref().map(|leader| leader.name.clone());
        let mut health = Health { term: leadership.term, leader, ..Health::default() };
        if let (Some(group), Some(tenure)) = (&self.membership, tenure) {
            let status = group.status().await;
            health.unreachable = unreachable_servers(&status, tenure);
            if status.servers.len() == 1 {
                health.problem = group.troubles().await.into_values().next();
            }
        }
        if let Some(repositories) = self.repositories.as_ref().filter(|repositories| repositories.has_outage()) {
            health.problem = repositories.recent_failure();
        }
        health
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::ports::{Member, ServerStatus};

    fn health(term: u64, leader: Option<&str>, unreachable: &[&str]) -> Health {
        let unreachable = unreachable.iter().map(|name| Str::from(*name)).collect();
        Health { term, leader: leader.map(Str::from), unreachable, problem: None }
    }

    #[test]
    fn each_event_is_one_line() {
        let healthy = health(3, Some("a"), &[]);
        let quiet = health(3, Some("a"), &["c"]);
        assert_eq!(healthy.events_since(&Health::default()), ["a is the leader in term 3"]);
        assert_eq!(healthy.events_since(&healthy), Vec::<String>::new());
        assert_eq!(quiet.events_since(&healthy), ["c is unreachable"]);
        assert_eq!(healthy.events_since(&quiet), ["c is reachable again"]);
        assert_eq!(
            health(4, Some("b"), &[]).events_since(&quiet),
            ["b is the leader in term 4"],
            "a new leader has no contact times yet"
        );
        let lost = health(4, None, &[]);
        assert!(!lost.is_ready() && lost.events_since(&healthy)[0].starts_with("no leader elected"));
    }

    #[test]
    fn a_server_is_unreachable_only_after_the_report_delay() {
        let server = |name: &str, role, last_contact: Option<u64>| ServerStatus {
            id: 1,
            member: Member { name: name.into(), ..Member::default() },
            role,
            behind: None,
            heard: last_contact.map(Duration::from_secs),
        };
        let servers = vec![
            server("a", ServerRole::Leader, None),
            server("b", ServerRole::Voter, None),
            server("c", ServerRole::Voter, Some(4)),
            server("d", ServerRole::Learner, Some(1)),
        ];
        let status = GroupStatus { term: 1, servers };
        assert_eq!(unreachable_servers(&status, Duration::from_secs(1)), ["c".into()].into());
        assert_eq!(unreachable_servers(&status, Duration::from_secs(9)), ["b".into(), "c".into()].into());
    }
}
