//! Shows what a rollout is waiting for, until it completes.

use super::{Workload, selector_of};
use crate::api::{ApiRequest, path_of};
use crate::diagnosis::Reporter;
use crate::errors::{Error, Result};
use crate::follow::rollout::{Progress, progress};
use crate::typed;
use crate::watchdog::{self, OnStall};
use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;
use steersman_domain::meta::condition;
use steersman_domain::{Key, Kind, Object, Pod};

/// How long a workload must stay unchanged before its pods are checked for closed ports.
const CLOSED_PORT_DELAY: Duration = Duration::from_secs(2);

/// Options for following a rollout.
#[derive(Clone, Copy, Debug)]
pub struct StatusOptions {
    /// False to print the current state and return.
    pub watch: bool,
    /// The revision that must be the one rolling out, or 0 for any.
    pub revision: i64,
    pub on_stall: OnStall,
}

/// The messages that have been printed, so that none is repeated.
struct Printed {
    progress: String,
    closed_ports: BTreeSet<String>,
    findings: Reporter,
}

impl Workload<'_> {
    /// Prints the rollout's progress until it completes, along with the diagnosis of anything that holds it up.
    ///
    /// # Errors
    /// When the rollout fails, or the workload is deleted.
    pub async fn follow_rollout(&self, options: StatusOptions) -> Result<()> {
        watchdog::guard(self.api, &[self.key()], options.on_stall, Box::pin(self.watch_rollout(options))).await
    }

    /// Returns why template changes do not replace the pods automatically, if they don't.
    pub fn manual_rollout_reason(&self) -> Option<&'static str> {
        if self.is_paused() {
            return Some("the Deployment is paused, so its pods are not replaced until you resume it");
        }
        let is_on_delete = self.json["spec"]["updateStrategy"]["type"] == "OnDelete";
        is_on_delete.then_some("its update strategy is OnDelete, so its pods are not replaced until you delete them")
    }

    fn key(&self) -> Key {
        Key::new(self.object.kind(), &self.namespace, &self.name)
    }

    async fn watch_rollout(&self, options: StatusOptions) -> Result<()> {
        let api = self.api;
        let kind = self.object.kind();
        let list = ApiRequest::get(self.resource.path(Some(&self.namespace), None));
        let list = list.query("fieldSelector", format!("metadata.name={}", self.name));
        let mut printed =
            Printed { progress: String::new(), closed_ports: BTreeSet::new(), findings: Reporter::new(&api.host) };
        let mut json = self.json.clone();
        while !self.report(&typed::object(kind, &json), options, &mut printed).await? {
            let mut watch = api.watch(list.clone(), typed::resource_version(&json));
            loop {
                match self.explain_until(watch.next(), &mut printed).await {
                    Ok((event, _)) if event == "DELETED" => {
                        return Err(Error::NotFound("object has been deleted".to_owned()));
                    }
                    Ok((_, changed)) => {
                        if self.report(&typed::object(kind, &changed), options, &mut printed).await? {
                            return Ok(());
                        }
                    }
                    // The revision was compacted: read the object again and watch from there.
                    Err(error) if error.has_status(410) => break,
                    Err(error) => return Err(error),
                }
            }
            json = api.json(ApiRequest::get(self.path())).await?;
        }
        Ok(())
    }

    /// Waits for the workload's next change, and meanwhile prints what holds its pods up.
    async fn explain_until<T>(&self, change: impl Future<Output = Result<T>>, printed: &mut Printed) -> Result<T> {
        let mut change = pin!(change);
        loop {
            if let Some(changed) = self.api.host.timeout(CLOSED_PORT_DELAY, &mut change).await {
                return changed;
            }
            self.print_closed_ports(&mut printed.closed_ports).await?;
            if printed.findings.is_due() {
                printed.findings.print(self.api, &[self.key()]).await;
            }
        }
    }

    /// Prints new progress, and the causes if the rollout has failed. Returns whether the wait is over.
    async fn report(&self, object: &Object, options: StatusOptions, printed: &mut Printed) -> Result<bool> {
        match progress(object, options.revision) {
            Progress::Failed(reason) => {
                printed.findings.print(self.api, &[self.key()]).await;
                Err(Error::NotReady(reason))
            }
            Progress::Done(message) => self.api.host.line(message).map(|()| true),
            Progress::Waiting(message) => {
                if message != printed.progress {
                    self.api.host.line(&message)?;
                    printed.progress = message;
                }
                Ok(!options.watch)
            }
        }
    }

    /// Prints each closed port that keeps pods from becoming ready, once.
    async fn print_closed_ports(&self, printed: &mut BTreeSet<String>) -> Result<()> {
        let Ok(selector) = selector_of(&self.resource, &self.json) else { return Ok(()) };
        let pods = ApiRequest::get(path_of(Kind::Pod, Some(&self.namespace))).query("labelSelector", selector);
        for pod in self.api.list(&pods).await? {
            let Some(line) = closed_port(&typed::resource::<Pod>(&pod)) else { continue };
            if printed.insert(line.clone()) {
                self.api.host.line(line)?;
            }
        }
        Ok(())
    }
}

/// Returns the port that keeps a pod from becoming ready, as named in its condition.
fn closed_port(pod: &Pod) -> Option<String> {
    let ready = condition(&pod.status.conditions, "Ready")?;
    let (_, reason) = ready.message.split_once("; container ")?;
    Some(format!("pod {:?} is not ready: container {reason}", pod.metadata.name.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_port_that_holds_a_pod_back_is_named() {
        let pod = |message: &str| {
            typed::resource::<Pod>(&json!({"metadata": {"name": "web-1"}, "status": {"conditions": [
            {"type": "Ready", "status": "False", "message": message}]}}))
        };
        let unready = "containers with unready status: [web]";
        let port = pod(&format!("{unready}; container web: port 8080 does not accept connections"));
        let expected = "pod \"web-1\" is not ready: container web: port 8080 does not accept connections";
        assert_eq!((closed_port(&port).as_deref(), closed_port(&pod(unready))), (Some(expected), None));
    }
}
