//! Sends [actions](steersman_domain::container_action) to a project's containers.

use super::captured::{capture, exec_request};
use crate::client::ApiRequest;
use steersman_domain::Pod;
use steersman_domain::container_action::{ACTION_PARAMETER, Action};
use steersman_projects::project::Project;

/// Returns the `exec` request for an action.
pub(crate) fn request(project: &Project, pod: &Pod, action: &Action) -> ApiRequest {
    exec_request(&project.pod_path(pod), pod).query(ACTION_PARAMETER, serde_json::json!(action).to_string())
}

/// Performs an action that has no input, and returns its output.
pub(crate) async fn perform(project: &Project, pod: &Pod, action: &Action) -> anyhow::Result<Vec<u8>> {
    let mut output = Vec::new();
    capture(&project.api, request(project, pod, action), std::io::empty(), &mut output).await?;
    Ok(output)
}
