//! The output of a project's containers, also of those that start later.

use crate::client::{ApiClient, ApiRequest, has_status};
use crate::{errors, out};
use std::collections::BTreeMap;
use std::time::Duration;
use steersman_domain::{Pod, Str, Uid};
use steersman_projects::project::Project;
use steersman_projects::project::services::{Service, status_of};
use tokio::task::JoinSet;

/// The longest wait between two looks at the pods, should their watch fail.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The wait for the log of a container that has ended.
const LAST_LINES_TIME: Duration = Duration::from_secs(5);

/// The text before each line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Prefix {
    /// As in `web-1 | `.
    #[default]
    Container,
    /// As in `web | `.
    Service,
    None,
}

/// The lines to show, and their form.
#[derive(Clone, Debug, Default)]
pub(crate) struct Selection {
    /// The time of the first line, in the form of RFC 3339.
    pub(crate) since: Option<String>,
    /// The number of last lines of each container.
    pub(crate) tail: Option<u64>,
    pub(crate) timestamps: bool,
    pub(crate) prefix: Prefix,
}

/// The logs that are being printed.
pub(crate) struct Logs<'a> {
    project: &'a Project,
    selection: Selection,
    /// The ID of the last container whose log was opened, by pod.
    opened: BTreeMap<Uid, Str>,
    /// Each ends with the UID of its pod.
    streams: JoinSet<EndedStream>,
    /// The number of those for each pod.
    open_streams: BTreeMap<Uid, usize>,
    /// True if a log that was being followed could not be read to its end.
    pub(crate) is_incomplete: bool,
}

struct EndedStream {
    pod: Uid,
    result: anyhow::Result<()>,
}

impl<'a> Logs<'a> {
    pub(crate) fn new(project: &'a Project, selection: Selection) -> Self {
        Logs {
            project,
            selection,
            opened: BTreeMap::new(),
            streams: JoinSet::new(),
            open_streams: BTreeMap::new(),
            is_incomplete: false,
        }
    }

    /// Prints what the containers have written so far, one container after the other.
    pub(crate) async fn print(&self, services: &[&Service]) -> anyhow::Result<()> {
        for (pod, prefix) in self.sources(services) {
            copy(self.project.api.clone(), self.requests(pod, false), prefix).await?;
        }
        Ok(())
    }

    /// Starts to follow the containers that are new since the last call.
    ///
    /// # Errors
    /// When standard output is closed.
    pub(crate) fn follow(&mut self, services: &[&Service]) -> anyhow::Result<()> {
        while let Some(ended) = self.streams.try_join_next() {
            self.close(ended?)?;
        }
        let mut opened = BTreeMap::new();
        for (pod, prefix) in self.sources(services) {
            let id = status_of(pod).map(|status| status.container_id.clone()).unwrap_or_default();
            if self.opened.get(&pod.metadata.uid) != Some(&id) {
                let copying = copy(self.project.api.clone(), self.requests(pod, true), prefix);
                let uid = pod.metadata.uid.clone();
                *self.open_streams.entry(uid.clone()).or_default() += 1;
                self.streams.spawn(async move { EndedStream { pod: uid, result: copying.await } });
            }
            opened.insert(pod.metadata.uid.clone(), id);
        }
        self.opened = opened;
        Ok(())
    }

    /// Follows all services, until the future is dropped or the cluster cannot be read.
    pub(crate) async fn follow_all(mut self) -> anyhow::Result<()> {
        let mut changes = self.project.changes();
        loop {
            self.follow(&self.project.services().await?.iter().collect::<Vec<_>>())?;
            changes.wait(POLL_INTERVAL).await;
        }
    }

    /// Waits for the last lines of containers that have ended.
    pub(crate) async fn finish(&mut self) -> anyhow::Result<()> {
        while let Some(ended) = self.streams.join_next().await {
            self.close(ended?)?;
        }
        Ok(())
    }

    /// Waits a moment for the last lines of one container that has ended. Its log goes on if it has started again.
    pub(crate) async fn finish_one(&mut self, pod: &Pod) -> anyhow::Result<()> {
        let deadline = tokio::time::Instant::now() + LAST_LINES_TIME;
        while self.open_streams.contains_key(&pod.metadata.uid)
            && let Ok(Some(ended)) = tokio::time::timeout_at(deadline, self.streams.join_next()).await
        {
            self.close(ended?)?;
        }
        Ok(())
    }

    fn close(&mut self, EndedStream { pod, result }: EndedStream) -> anyhow::Result<()> {
        if let Some(count @ 2..) = self.open_streams.remove(&pod) {
            self.open_streams.insert(pod, count - 1);
        }
        self.is_incomplete |= result.is_err();
        report(result)
    }

    /// Returns the pods that have a log, each with its prefix.
    fn sources<'s>(&self, services: &[&'s Service]) -> Vec<(&'s Pod, String)> {
        let width = services.iter().map(|service| label(service, service.replicas).len()).max().unwrap_or(0);
        let mut sources = Vec::new();
        for service in services {
            for (pod, number) in service.all_pods().zip(1..) {
                if status_of(pod).is_none_or(|status| status.container_id.is_empty()) {
                    continue;
                }
                let prefix = match self.selection.prefix {
                    Prefix::Container => format!("{:width$}  | ", label(service, number)),
                    Prefix::Service => format!("{} | ", service.name()),
                    Prefix::None => String::new(),
                };
                sources.push((pod, prefix));
            }
        }
        sources
    }

    /// Returns the requests for the log of a pod. Docker's log of a container has its earlier runs too, of which a node
    /// keeps one.
    fn requests(&self, pod: &Pod, follows: bool) -> Vec<ApiRequest> {
        let Selection { since, tail, timestamps, .. } = &self.selection;
        let is_new = !self.opened.contains_key(&pod.metadata.uid);
        let tail = if is_new { tail.map(|lines| lines.to_string()) } else { None };
        let call = ApiRequest::get(format!("{}/log", self.project.pod_path(pod)))
            .query("container", pod.spec.containers.first().map_or("", |container| container.name.as_str()))
            .query("timestamps", if *timestamps { "true" } else { "" })
            .query("sinceTime", since.clone().unwrap_or_default())
            .accept("*/*");
        let has_earlier_run = status_of(pod).is_some_and(|status| {
            status.last_state.terminated.as_ref().is_some_and(|end| end.container_id != status.container_id)
        });
        let earlier = (is_new && has_earlier_run && tail.is_none()).then(|| call.clone().query("previous", "true"));
        let latest =
            call.query("tailLines", tail.unwrap_or_default()).query("follow", if follows { "true" } else { "" });
        earlier.into_iter().chain([latest]).collect()
    }
}

/// Returns the name of a container in the output.
pub(crate) fn label(service: &Service, number: usize) -> String {
    match service.container_name() {
        Some(name) => name.to_owned(),
        None => format!("{}-{number}", service.key),
    }
}

/// Copies the logs of one pod. The last request is for its latest run.
async fn copy(api: ApiClient, requests: Vec<ApiRequest>, prefix: String) -> anyhow::Result<()> {
    let mut requests = requests.into_iter().peekable();
    while let Some(call) = requests.next() {
        let mut lines = match api.lines(call).await {
            Ok(lines) => lines,
            // A node that has restarted has no earlier run, and a rollout may have removed the pod.
            Err(error) if requests.peek().is_some() || has_status(&error, 404) => continue,
            Err(error) => return Err(error.into()),
        };
        let mut start = prefix.as_str();
        while let Some(piece) = lines.next_piece().await? {
            let text = String::from_utf8_lossy(&piece.bytes);
            if piece.ends_line {
                out::println(format!("{start}{}", text.trim_end_matches('\r')))?;
                start = &prefix;
            } else {
                out::print_escaped(&format!("{start}{text}"))?;
                start = "";
            }
        }
    }
    Ok(())
}

/// Prints the error of one log, so that the others go on.
fn report(result: anyhow::Result<()>) -> anyhow::Result<()> {
    match result {
        Err(error) if errors::is_broken_pipe(&error) => Err(error),
        Err(error) => {
            out::eprintln(format!("cannot show a log: {error:#}"));
            Ok(())
        }
        Ok(()) => Ok(()),
    }
}
