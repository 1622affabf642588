//! Hides passwords and the values of Secrets in the output of every tool.

use super::arguments::Invocation;
use crate::client::{Api, ClientFlags};
use crate::out;
use crate::point_in_time::PointInTime;
use anyhow::Context as _;
use serde::de::DeserializeOwned;
use serde_json::Value;
use steersman_projects::hiding::{Changes, Filter, KnownSecrets, Place};

/// The form of a command's output.
#[derive(Clone, Copy)]
pub(super) enum Output {
    /// Findings or a simulation. These commands print no value of a Secret.
    Report,
    /// A table or a log.
    Text,
    /// An object as JSON.
    Object,
    /// The JSON of `history` or `diff`.
    Changes,
}

/// A call, with the cluster that has answered it.
pub(super) struct Source<'a> {
    pub(super) client: &'a ClientFlags,
    /// The namespace of the context.
    pub(super) default_namespace: &'a str,
    pub(super) invocation: &'a Invocation,
}

impl Source<'_> {
    /// Returns the output of the call without confidential values.
    pub(super) async fn hide(&self, output: Output, printed: &str) -> anyhow::Result<String> {
        let namespace = self.invocation.value_of("--namespace").unwrap_or(self.default_namespace);
        match output {
            Output::Report => Ok(Filter::default().text(printed)),
            Output::Text if self.invocation.has("--all-namespaces") => {
                Ok(self.known(&[None]).await?.filter().text(printed))
            }
            Output::Text => Ok(self.known(&[Some(namespace)]).await?.filter().text(printed)),
            Output::Object => {
                let mut object: Value = parse(printed)?;
                let mut known = self.known(&[Some(namespace)]).await?;
                known.add_live_object(object.clone());
                known.filter().hide(&mut object, Place::default());
                out::yaml(&object)
            }
            Output::Changes => {
                let mut changes: Changes = parse(printed)?;
                let known = self.known(&changes.namespaces(namespace)).await?;
                changes.hide(known, self.invocation.subject.as_deref());
                out::yaml(&serde_json::to_value(changes)?)
            }
        }
    }

    /// Reads the confidential values of some namespaces, now and at the time of the call. `None` stands for all.
    async fn known(&self, namespaces: &[Option<&str>]) -> anyhow::Result<KnownSecrets> {
        let mut known = KnownSecrets::default();
        if let Err(error) = self.read_present(&mut known, namespaces).await {
            // A mirror answers while its cluster is away.
            let mirror = Api::mirror(self.client).await.ok_or(error);
            let mirror = mirror.context("failed to read the secret values to redact from the response")?;
            known.note_unread_secrets();
            read(&mut known, &mirror.without_warnings(), namespaces, "").await?;
        }
        if let Some(at) = self.invocation.value_of("--at").and_then(|text| text.parse::<PointInTime>().ok()) {
            let recorder = Api::with_history(self.client).await?.without_warnings();
            // A difference may start before the first object, at revision 0, which a list would take for the newest.
            if let Some(revision) = at.revision(&recorder).await.ok().filter(|revision| revision != "0") {
                read(&mut known, &recorder, namespaces, &revision).await?;
            }
        }
        Ok(known)
    }

    async fn read_present(&self, known: &mut KnownSecrets, namespaces: &[Option<&str>]) -> anyhow::Result<()> {
        // A credential plugin may take long, and this thread also serves the other calls.
        let client = self.client.clone();
        let api = tokio::task::spawn_blocking(move || Api::new(&client)).await??;
        read(known, &api.without_warnings(), namespaces, "").await
    }
}

async fn read(known: &mut KnownSecrets, api: &Api, namespaces: &[Option<&str>], revision: &str) -> anyhow::Result<()> {
    for namespace in namespaces {
        known.read(api, *namespace, revision).await?;
    }
    Ok(())
}

fn parse<T: DeserializeOwned>(json: &str) -> anyhow::Result<T> {
    // The error of the parser could quote a value.
    serde_json::from_str(json).ok().context("the server's response has an unexpected format")
}
