//! The authorization of [actions](steersman_domain::container_action), which can do more than a plain `exec`.

use crate::call::Call;
use std::sync::Arc;
use steersman_apiserver::address::Address;
use steersman_apiserver::status::Failure;
use steersman_application::client::WriteOptions;
use steersman_domain::container_action::{ACTION_PARAMETER, Action, ActionRequest};
use steersman_domain::{Object, ObjectMeta, Pod, Shared, Str};

/// Returns a new pod like `pod`, in which a container runs as `user`. Only the node can resolve a name, so a name counts
/// as root.
fn running_as(pod: &Pod, container: &str, user: &str) -> Pod {
    let (user, group) = user.split_once(':').unwrap_or((user, ""));
    let [user, group] = [user, group].map(|id| i64::from(id.parse::<u32>().unwrap_or(0)));
    let ObjectMeta { name, namespace, labels, annotations, .. } = pod.metadata.clone();
    let metadata = ObjectMeta { name, namespace, labels, annotations, ..ObjectMeta::default() };
    let mut copy = Pod { metadata, spec: pod.spec.clone(), ..Pod::default() };
    copy.spec.node_name = Str::default();
    copy.spec.clear_ephemeral_containers();
    for changed in copy.spec.containers.iter_mut().filter(|it| it.name == container) {
        let context = Shared::make_mut(changed).security_context.get_or_insert_default();
        context.run_as_user = Some(user);
        context.run_as_group = Some(group);
        if user == 0 {
            context.run_as_non_root = Some(false);
        }
    }
    copy
}

impl Call<'_> {
    /// Returns the action in the query, if there is one.
    pub(crate) fn action(&self) -> Result<Option<Action>, Failure> {
        let text = self.query.get(ACTION_PARAMETER);
        if text.is_empty() {
            return Ok(None);
        }
        if self.query.all("command").next().is_some() {
            return Err(Failure::bad_request("specify either an action or a command"));
        }
        serde_json::from_str(text).map_err(|error| Failure::bad_request(format!("invalid action: {error}")))
    }

    /// Authorizes an action for a user who may already run commands in the pod.
    pub(super) async fn authorize_action(
        &mut self,
        exec: &Address,
        pod: &Pod,
        container: Str,
        action: Action,
    ) -> Result<ActionRequest, Failure> {
        let address = Address { subresource: String::new(), ..exec.clone() };
        let mut user_refusal = None;
        match &action {
            Action::Check | Action::ListProcesses => {}
            Action::Run(command) => {
                if let Some(user) = &command.user {
                    let checked = self.check_user(address, pod, &container, user).await;
                    user_refusal = checked.err().map(|failure| failure.message);
                }
            }
            // No command can freeze or kill a container's first process.
            _ => self.authorize("patch", &address).await?,
        }
        Ok(ActionRequest::new(container, action, user_refusal))
    }

    /// Checks that the client could create this pod with that user, so that RBAC, Pod Security, webhooks and admission
    /// policies all apply.
    async fn check_user(&mut self, address: Address, pod: &Pod, container: &str, user: &str) -> Result<(), Failure> {
        if pod.spec.containers.iter().all(|it| it.name != container) {
            return Err(Failure::bad_request("init and ephemeral containers run commands only as their own user"));
        }
        let pods = Address { name: None, ..address };
        self.authorize("create", &pods).await?;
        let options = WriteOptions { user: (*self.user.name).into(), dry_run: true, ..WriteOptions::default() };
        let copy = Object::Pod(Arc::new(running_as(pod, container, user)));
        self.write(&pods, &options).check_create(copy).await
    }
}
