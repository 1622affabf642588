//! Reads the runs of containers from the nodes that have them, also after their pods are deleted.

mod follow;
mod merge;
mod viewer;

use crate::api::{ApiClient, ApiRequest};
use crate::errors::{Error, Result, WithContext as _};
pub use merge::{LogAccess, LogLine, LogSource, MergedLines, RunLines};
use steersman_domain::pod_logs::{LogPage, LogRun, PageQuery, RunList};
use steersman_domain::{Pod, Str};
pub use viewer::{LineFilter, LogQuery, LogViewer, ShownLine, Tail};

/// The nodes that a message names.
const MAX_NAMED_NODES: usize = 5;

/// Returns the request for the runs of a namespace.
pub fn list_request(namespace: &str) -> ApiRequest {
    ApiRequest::get(RunList::path(namespace))
}

/// Lists runs. Returns `None` if the server has no such list, or refuses it. Kubernetes does either.
pub async fn list(api: &ApiClient, request: ApiRequest) -> Result<Option<RunList>> {
    match api.json(request).await {
        Ok(list) => Ok(Some(serde_json::from_value(list).with_context(|| "the list of logs is invalid")?)),
        Err(error) if error.has_status(403) || error.has_status(404) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Returns a sentence for each reason why a list may lack runs.
pub fn gaps(list: &RunList) -> Vec<String> {
    let mut gaps = Vec::new();
    if !list.silent_nodes.is_empty() {
        gaps.push(format!("{} did not respond, so some log lines are missing", named(&list.silent_nodes)));
    }
    if !list.outdated_nodes.is_empty() {
        gaps.push(format!("steer on {} is too old to keep the logs of terminated pods", named(&list.outdated_nodes)));
    }
    if list.omitted > 0 {
        gaps.push(format!("the {} oldest container runs are omitted: use a shorter time range", list.omitted));
    }
    gaps
}

fn named(nodes: &[Str]) -> String {
    match nodes {
        [node] => format!("node {node}"),
        _ if nodes.len() <= MAX_NAMED_NODES => format!("nodes {}", nodes.join(", ")),
        _ => format!("nodes {} and {} more", nodes[..MAX_NAMED_NODES].join(", "), nodes.len() - MAX_NAMED_NODES),
    }
}

/// Returns the request for a run from its beginning.
fn first_page(run: &LogRun) -> PageQuery {
    PageQuery { node: run.node.clone(), pod: run.origin.pod.clone(), run: run.id.clone(), ..PageQuery::default() }
}

/// Appends the next page of a run to a text, and advances `query`, which is `None` after the last page.
async fn read_page(
    api: &ApiClient,
    namespace: &str,
    hides_secrets: bool,
    query: &mut Option<PageQuery>,
    text: &mut Vec<u8>,
) -> Result<()> {
    let Some(asked) = query.take() else { return Ok(()) };
    let hiding = if hides_secrets { "&hideSecrets=true" } else { "" };
    let page = api.json(ApiRequest::get(asked.path(namespace) + hiding)).await?;
    let page: LogPage = serde_json::from_value(page).with_context(|| "the server returned an invalid log page")?;
    text.extend(page.text);
    *query = page.next.map(|position| PageQuery { position: Some(position), ..asked });
    Ok(())
}

/// Reads a whole log from the route of Kubernetes.
pub async fn read_live(api: &ApiClient, request: ApiRequest) -> Result<Vec<u8>> {
    let mut lines = api.lines(request).await?;
    let mut text = Vec::new();
    while let Some(piece) = lines.next_piece().await? {
        text.extend(piece.bytes);
        text.extend(piece.ends_line.then_some(b'\n'));
    }
    Ok(text)
}

/// Returns the last lines of the latest run of a container that has output; empty if none has. The pod may be live,
/// terminating or gone. If several pods have had the name, it is the one that has it now, else the last one.
/// The server hides the values of Secrets that the user cannot know.
///
/// # Errors
/// When the log cannot be read, or may be on a node that does not answer.
pub(crate) async fn last_lines(
    api: &ApiClient,
    namespace: &str,
    pod: &str,
    container: &str,
    lines: usize,
) -> Result<String> {
    let path = format!("/api/v1/namespaces/{namespace}/pods/{pod}");
    let live: Option<Pod> = match api.json(ApiRequest::get(&path)).await {
        Ok(object) => Some(serde_json::from_value(object)?),
        Err(error) if error.has_status(403) || error.has_status(404) => None,
        Err(error) => return Err(error),
    };
    // The list has the runs of live pods too, so it does not matter how far a deletion has come.
    let node = live.as_ref().map_or("", |pod| pod.spec.node_name.as_str());
    let list = list(api, list_request(namespace).query("pod", pod).query("node", node)).await?.unwrap_or_default();
    let uid = live.as_ref().map(|pod| &pod.metadata.uid).or(list.runs.last().map(|run| &run.id.uid));
    let runs: Vec<&LogRun> =
        list.runs.iter().filter(|run| Some(&run.id.uid) == uid && run.id.container == container).collect();
    if runs.is_empty() {
        let text = last_live_lines(api, &path, container, lines).await?;
        if text.is_empty() && !gaps(&list).is_empty() {
            return Err(Error::NotFound(format!("no logs found for pod {pod}: {}", gaps(&list).join("; "))));
        }
        return Ok(text);
    }
    let latest = runs.into_iter().filter(|run| run.bytes > 0).max_by_key(|run| run.id.attempt);
    let mut query = latest.map(|run| PageQuery { tail: Some(lines as u64), ..first_page(run) });
    let mut text = Vec::new();
    while query.is_some() {
        read_page(api, namespace, true, &mut query, &mut text).await?;
    }
    Ok(String::from_utf8_lossy(&text).into_owned())
}

/// Like [`last_lines`], for a pod whose runs no node lists: a function, or a pod on Kubernetes.
async fn last_live_lines(api: &ApiClient, pod_path: &str, container: &str, lines: usize) -> Result<String> {
    for previous in ["false", "true"] {
        let request = ApiRequest::get(format!("{pod_path}/log")).accept("*/*");
        let request = request.query("container", container).query("previous", previous);
        match read_live(api, request.query("tailLines", lines.to_string()).hide_secrets(true)).await {
            Ok(text) if !text.is_empty() => return Ok(String::from_utf8_lossy(&text).into_owned()),
            Err(error) if !error.has_status(400) && !error.has_status(404) => return Err(error),
            Ok(_) | Err(_) => {}
        }
    }
    Ok(String::new())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{stub_client, test_response};
    use serde_json::json;
    use steersman_domain::pod_logs::RunId;

    fn run(uid: &str, attempt: u32, bytes: u64) -> LogRun {
        LogRun { id: RunId { uid: uid.into(), container: "app".into(), attempt }, bytes, ..LogRun::default() }
    }

    /// Returns the last lines from a server whose pages and live logs have their own path as text.
    async fn last_lines_from(live_uid: Option<&'static str>, list: RunList) -> Result<String> {
        let api = stub_client(move |_, target| match live_uid {
            _ if target.contains("/logs?") => test_response(200, &json!(list).to_string()),
            _ if target.contains("/logs/") => {
                test_response(200, &json!(LogPage { text: target.into(), ..LogPage::default() }).to_string())
            }
            Some(uid) if target.ends_with("/web") => test_response(200, &json!({"metadata": {"uid": uid}}).to_string()),
            Some(_) if target.contains("previous=false") => test_response(400, "waiting to start"),
            Some(_) => test_response(200, target),
            None => test_response(404, "no such pod"),
        });
        last_lines(&api, "shop", "web", "app", 7).await
    }

    #[tokio::test]
    async fn the_last_lines_are_of_the_latest_run_with_output() {
        let runs = vec![run("old", 5, 1), run("new", 0, 1), run("new", 1, 1), run("new", 2, 0)];
        let list = RunList { runs, ..RunList::default() };
        for (live, expected) in [
            (None, "uid=new&container=app&attempt=1&timestamps=false&tailLines=7"),
            (Some("old"), "uid=old&container=app&attempt=5"),
            (Some("unlisted"), "/log?container=app&previous=true&tailLines=7"),
        ] {
            let text = last_lines_from(live, list.clone()).await.expect("a log");
            assert!(text.contains(expected), "{live:?}: {text}");
        }
    }

    #[tokio::test]
    async fn a_missing_log_is_an_error_only_if_a_node_may_have_it() {
        assert_eq!(last_lines_from(None, RunList::default()).await.expect("no output"), "");
        let list = RunList { silent_nodes: vec!["far".into()], ..RunList::default() };
        let error = last_lines_from(None, list).await.expect_err("unknown").to_string();
        assert!(error.contains("node far did not respond"), "{error}");
    }
}
