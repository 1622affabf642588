//! `POST /action` runs the same code as a `steer` command, as the signed-in user, and streams its output. The last line
//! has the result:
//!
//! ```text
//! {"line":"release shop-4 rolls back to release 2"}
//! {"done":null}            or            {"failed":"…","code":409}
//! ```

use crate::caller::Caller;
use crate::input::read_json;
use crate::rejection::{JSON_LINES, Rejection, typed_response};
use futures_util::stream::{self, StreamExt as _};
use http::{Request, Response};
use serde::Deserialize;
use serde_json::{Value, json};
use std::io;
use std::sync::Arc;
use steersman_http::Body;
use steersman_projects::api::Discovery;
use steersman_projects::apply::pasted::apply_text;
use steersman_projects::errors::is_already_printed;
use steersman_projects::ports::Output;
use steersman_projects::releases::history::next_number;
use steersman_projects::releases::{RollbackOptions, SecretChoice};
use steersman_projects::watchdog::OnStall;
use steersman_projects::workloads::{StatusOptions, UndoOptions, Workload};
use steersman_projects::{ApiClient, Error, History, drain, rollback};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ActionRequest {
    #[serde(flatten)]
    action: Action,
    namespace: Option<String>,
    /// True to print the plan without changing anything.
    dry_run: bool,
}

#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "camelCase", rename_all_fields = "camelCase")]
enum Action {
    /// `steer rollback`. A dry run returns the `number` that the new release must then get.
    Rollback {
        project: String,
        target: u64,
        number: Option<u64>,
        restores_secrets: bool,
        restores_access: bool,
    },
    /// `steer rollout undo`, then `status`. A dry run returns the `revision` to pass.
    Undo {
        kind: String,
        name: String,
        revision: Option<i64>,
        restores_secrets: bool,
    },
    /// `steer rollout restart`, then `status`.
    Restart {
        kind: String,
        name: String,
    },
    /// `steer rollout status`.
    AwaitRollout {
        kind: String,
        name: String,
    },
    Drain {
        node: String,
    },
    /// `steer apply`. It returns the objects.
    Apply {
        manifests: String,
    },
}

/// The lines of a response. The channel has no limit, so that a slow browser cannot hold up a change. An action prints
/// about one line for each object or pod.
struct Frames(UnboundedSender<Value>);

impl Frames {
    fn send(&self, frame: Value) {
        let _browser_is_gone = self.0.send(frame);
    }
}

impl Output for Frames {
    fn line(&self, text: &str) -> io::Result<()> {
        self.note(text);
        Ok(())
    }

    fn note(&self, text: &str) {
        self.send(json!({"line": text}));
    }
}

/// Handles `POST /action`. A browser that leaves ends only the wait for the result, never a change in progress.
pub(crate) async fn respond(caller: &Caller, request: Request<Body>) -> Result<Response<Body>, Rejection> {
    let ActionRequest { action, namespace, dry_run } = read_json(request).await?;
    let (sender, mut receiver) = unbounded_channel();
    let frames = Arc::new(Frames(sender));
    let api = caller.api.client(namespace.as_deref().unwrap_or("default"), frames.clone());
    tokio::spawn(async move {
        let result = Box::pin(Run { api: &api, frames: &frames, dry_run }.perform(action)).await;
        frames.send(match result {
            Ok(value) => json!({"done": value}),
            Err(error) if is_already_printed(&error) => json!({"failed": ""}),
            Err(error) => {
                let Rejection { code, message } = error.into();
                json!({"failed": message, "code": code.as_u16()})
            }
        });
    });
    let lines = stream::poll_fn(move |context| receiver.poll_recv(context));
    Ok(typed_response(JSON_LINES, Body::stream(lines.map(|frame| Ok(format!("{frame}\n").into())))))
}

#[derive(Clone, Copy)]
struct Run<'a> {
    api: &'a ApiClient,
    frames: &'a Frames,
    dry_run: bool,
}

impl<'a> Run<'a> {
    async fn perform(self, action: Action) -> Result<Value, Error> {
        let Run { api, dry_run, .. } = self;
        match action {
            Action::Rollback { project, target, number, restores_secrets, restores_access } => {
                let history = History { api, namespace: &api.namespace, project: &project };
                let number = number.unwrap_or(next_number(&history.list().await?));
                let options = RollbackOptions {
                    number: Some(target),
                    secrets: if restores_secrets { SecretChoice::Restore } else { SecretChoice::Keep },
                    restores_access,
                    dry_run,
                    expected_number: Some(number),
                    ..RollbackOptions::default()
                };
                rollback(history, &options, self.frames.0.closed()).await?;
                return Ok(json!({"number": number}));
            }
            Action::Undo { kind, name, revision, restores_secrets } => {
                let options = UndoOptions { revision: revision.unwrap_or_default(), restores_secrets, dry_run };
                let revision = self.workload(&kind, &name).await?.undo(options).await?;
                self.await_rollout(&kind, &name).await?;
                return Ok(json!({"revision": revision}));
            }
            Action::Restart { kind, name } => {
                self.workload(&kind, &name).await?.restart(dry_run).await?;
                self.await_rollout(&kind, &name).await?;
            }
            Action::AwaitRollout { kind, name } => self.await_rollout(&kind, &name).await?,
            Action::Drain { node } if dry_run => drain::plan(api, &node).await?,
            Action::Drain { node } => drain::drain(api, &node).await?,
            Action::Apply { manifests } => return Ok(json!(apply_text(api, &manifests, dry_run).await?)),
        }
        Ok(Value::Null)
    }

    async fn workload(self, kind: &str, name: &str) -> Result<Workload<'a>, Error> {
        let discovery = Discovery::load(self.api).await?;
        Workload::load(self.api, discovery.of_kind("apps/v1", kind)?, &self.api.namespace, name).await
    }

    async fn await_rollout(self, kind: &str, name: &str) -> Result<(), Error> {
        let workload = self.workload(kind, name).await?;
        if let Some(reason) = workload.manual_rollout_reason() {
            self.frames.note(&format!("note: {reason}"));
            return Ok(());
        }
        if self.dry_run {
            return Ok(());
        }
        tokio::select! {
            biased;
            () = self.frames.0.closed() => Ok(()),
            result = workload.follow_rollout(StatusOptions { watch: true, revision: 0, on_stall: OnStall::GiveUp }) => result,
        }
    }
}
