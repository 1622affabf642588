//! The diagnosis for commands that wait: `steer up`, `apply --wait` and `rollout status`.
//!
//! A cause may appear late, such as a crash after a long pull, or the loss of a node. So the pause between two
//! diagnoses stays short while a workload waits without a known error.

use super::reader::ApiReader;
use crate::api::{ApiClient, ApiRequest};
use crate::errors::Result;
use crate::host::Host;
use std::collections::BTreeSet;
use std::time::Duration;
use steersman_diagnosis::{Collection, FindingId, Subject, examine};
use steersman_domain::Key;

/// The pause between two diagnoses while a cause is missing.
const SHORT_PAUSE: Duration = Duration::from_secs(2);
/// The pause once every workload has a known error, which a further one may follow.
const LONG_PAUSE: Duration = Duration::from_secs(10);
/// A pause is at least this many times as long as the diagnosis took, which limits the load on a large cluster.
const PAUSE_PER_WORK: u32 = 5;
/// The pause for each listed object, between the short pause and the long one. The server works for the lists too.
const PAUSE_PER_OBJECT: Duration = Duration::from_millis(3);
/// The workloads of one diagnosis, which lists the pods of their namespaces. Further ones take turns.
const MAX_WORKLOADS: usize = 5;

/// Words each finding of some workloads once.
#[derive(Debug)]
pub struct Reporter {
    reported: BTreeSet<FindingId>,
    /// The position of the workload with which the next diagnosis begins.
    turn: usize,
    /// The earliest time of the next diagnosis, on the monotonic clock.
    due: Duration,
    host: Host,
}

async fn subject(api: &ApiClient, reader: &ApiReader<'_>, key: &Key) -> Result<Subject> {
    let object = api.json(ApiRequest::get(reader.path(key).await?).hide_secrets(true)).await?;
    Ok(Subject::Awaited(Collection::of(key).decode(object)?))
}

impl Reporter {
    /// Creates a reporter whose first diagnosis is due after a short pause.
    pub fn new(host: &Host) -> Self {
        Reporter { reported: BTreeSet::new(), turn: 0, due: host.monotonic() + SHORT_PAUSE, host: host.clone() }
    }

    /// Returns the time until the next diagnosis is due.
    pub(crate) fn time_until_due(&self) -> Duration {
        self.due.saturating_sub(self.host.monotonic())
    }

    /// Returns whether it is time for the next diagnosis.
    pub fn is_due(&self) -> bool {
        self.time_until_due().is_zero()
    }

    /// Returns the findings that have not been reported yet. Workloads that cannot be read are skipped.
    pub(crate) async fn new_findings(&mut self, api: &ApiClient, workloads: &[Key]) -> String {
        let began = self.host.monotonic();
        let reader = ApiReader::new(api, api);
        // The workloads come first, so that none is newer than the lists that they share.
        let mut subjects = Vec::new();
        for _ in 0..workloads.len().min(MAX_WORKLOADS) {
            self.turn %= workloads.len();
            subjects.extend(subject(api, &reader, &workloads[self.turn]).await.ok());
            self.turn += 1;
        }
        let mut text = String::new();
        let mut with_errors = 0;
        for subject in &subjects {
            let diagnosis = examine(&reader, subject, reader.now).await;
            with_errors += usize::from(diagnosis.has_errors());
            for finding in diagnosis.findings {
                if self.reported.insert(FindingId::from(&finding)) {
                    text.extend(finding.to_string().lines().map(|line| format!("{line}\n")));
                }
            }
        }
        let is_explained = !workloads.is_empty() && with_errors == workloads.len();
        let for_lists = PAUSE_PER_OBJECT * u32::try_from(reader.listed_count().await).unwrap_or(u32::MAX);
        let pause = if is_explained { LONG_PAUSE } else { for_lists.clamp(SHORT_PAUSE, LONG_PAUSE) };
        self.due = self.host.monotonic() + pause.max(self.host.elapsed(began) * PAUSE_PER_WORK);
        text
    }

    /// Lets the next diagnosis begin with the first workload, since no further one follows.
    pub fn rewind(&mut self) {
        self.turn = 0;
    }

    /// Begins with a short pause again, after all was well.
    pub(crate) fn reset_pause(&mut self) {
        self.due = self.host.monotonic() + SHORT_PAUSE;
    }

    /// Prints the new findings as notes.
    pub async fn print(&mut self, api: &ApiClient, workloads: &[Key]) {
        self.new_findings(api, workloads).await.lines().for_each(|line| self.host.note(line));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{TestResponse, stub_client, test_response};
    use serde_json::json;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use steersman_domain::Kind;

    /// Returns a client of a cluster in which every Deployment is paused in the middle of its rollout.
    fn paused_deployments() -> ApiClient {
        stub_client(|_, uri| paused_deployment(uri))
    }

    fn paused_deployment(uri: &str) -> TestResponse {
        match uri.split_once("/deployments/") {
            Some((_, name)) if !name.contains('/') => {
                let deployment = json!({"apiVersion": "apps/v1", "kind": "Deployment",
                    "metadata": {"namespace": "default", "name": name, "uid": name},
                    "spec": {"replicas": 1, "paused": true}, "status": {"observedGeneration": 1}});
                test_response(200, &deployment.to_string())
            }
            _ => test_response(404, "{}"),
        }
    }

    #[tokio::test]
    async fn the_warnings_of_any_number_of_workloads_are_reported_once() {
        let api = paused_deployments();
        let workloads: Vec<Key> = (0..7).map(|n| Key::new(Kind::Deployment, "default", &format!("web-{n}"))).collect();
        let mut reporter = Reporter::new(&api.host);
        let mut counts = Vec::new();
        for _ in 0..3 {
            counts.push(reporter.new_findings(&api, &workloads).await.matches("its rollout is paused").count());
        }
        assert_eq!(counts, [MAX_WORKLOADS, 2, 0]);
    }

    #[tokio::test]
    async fn the_pause_does_not_grow_while_no_error_is_known() {
        let api = paused_deployments();
        let mut reporter = Reporter::new(&api.host);
        for _ in 0..5 {
            let began = api.host.monotonic();
            reporter.new_findings(&api, &[Key::new(Kind::Deployment, "default", "web")]).await;
            let longest = SHORT_PAUSE.max(api.host.elapsed(began) * PAUSE_PER_WORK);
            assert!(reporter.due <= api.host.monotonic() + longest);
        }
    }

    #[tokio::test]
    async fn a_large_namespace_is_listed_once_for_each_diagnosis_and_lengthens_the_pause() {
        const SETS: u32 = 2000;
        let set = |n| json!({"metadata": {"namespace": "default", "name": format!("other-{n}")}});
        let list = json!({"items": Vec::from_iter((0..SETS).map(set))}).to_string();
        let lists = Arc::new(AtomicUsize::new(0));
        let served = Arc::clone(&lists);
        let api = stub_client(move |_, uri| {
            if !uri.contains("/replicasets") {
                return paused_deployment(uri);
            }
            served.fetch_add(1, Ordering::SeqCst);
            test_response(200, &list)
        });
        let workloads = ["a", "b", "c"].map(|name| Key::new(Kind::Deployment, "default", name));
        let mut reporter = Reporter::new(&api.host);
        for round in 1..=2 {
            let began = api.host.monotonic();
            reporter.new_findings(&api, &workloads).await;
            assert_eq!(lists.load(Ordering::SeqCst), round);
            assert!(reporter.due >= began + PAUSE_PER_OBJECT * SETS);
        }
    }
}
