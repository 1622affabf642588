//! The diagnosis for commands that wait: `steer up`, `apply --wait` and `rollout status`.

use super::reader::ApiReader;
use crate::client::{Api, ApiRequest};
use crate::out;
use std::collections::BTreeSet;
use std::time::Duration;
use steersman_diagnosis::{Collection, Severity, Subject, examine};
use steersman_domain::Key;
use tokio::time::Instant;

/// The pause between two diagnoses doubles from the first to the second.
const PAUSES: [Duration; 2] = [Duration::from_secs(2), Duration::from_secs(60)];
/// The workloads of one diagnosis, each of which lists the pods of its namespace.
const MAX_WORKLOADS: usize = 5;

/// Words each error of some workloads once.
#[derive(Debug)]
pub(crate) struct Reporter {
    reported: BTreeSet<String>,
    pause: Duration,
    /// The earliest time of the next diagnosis.
    pub(crate) due: Instant,
}

impl Default for Reporter {
    fn default() -> Self {
        Reporter { reported: BTreeSet::new(), pause: PAUSES[0], due: Instant::now() + PAUSES[0] }
    }
}

impl Reporter {
    /// Returns the errors that are new, escaped for a terminal. What cannot be read has none.
    pub(crate) async fn news(&mut self, api: &Api, workloads: &[Key]) -> String {
        let mut text = String::new();
        for key in workloads.iter().take(MAX_WORKLOADS) {
            let diagnosis = async {
                let reader = ApiReader::at(api, api, None).await?;
                let object = api.json(ApiRequest::get(reader.path(key).await?)).await?;
                anyhow::Ok(examine(&reader, &Subject::Object(Collection::of(key).decode(object)?), reader.now).await)
            };
            for finding in diagnosis.await.unwrap_or_default().findings {
                if finding.severity == Severity::Error
                    && self.reported.insert(format!("{:?} {}", finding.object, finding.reason))
                {
                    text.extend(finding.to_string().lines().map(|line| format!("{}\n", out::escaped(line))));
                }
            }
        }
        self.pause = PAUSES[1].min(self.pause * 2);
        self.due = Instant::now() + self.pause;
        text
    }

    /// Begins with the shortest pause again, after all was well.
    pub(crate) fn rest(&mut self) {
        *self = Reporter { reported: std::mem::take(&mut self.reported), ..Reporter::default() };
    }

    /// Prints the new errors on standard error.
    pub(crate) async fn print(&mut self, api: &Api, workloads: &[Key]) {
        self.news(api, workloads).await.lines().for_each(out::eprintln);
    }
}
