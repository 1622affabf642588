//! Hides passwords and the values of Secrets in the output of every tool.

use super::arguments::Invocation;
use crate::client::{Api, ClientFlags};
use crate::out;
use crate::point_in_time::PointInTime;
use anyhow::Context as _;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use std::collections::BTreeSet;
use steersman_projects::hiding::{Filter, KnownSecrets, Place};

/// The namespaces that are read one by one, with a request for each kind. Beyond it, all are read at once.
const MAX_NAMESPACES: usize = 20;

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

#[derive(Deserialize, Serialize)]
struct Changes {
    #[serde(flatten)]
    rest: Map<String, Value>,
    items: Vec<Change>,
}

#[derive(Deserialize, Serialize)]
struct Change {
    /// The type of the object. The changes in a history have none.
    #[serde(skip_serializing_if = "Option::is_none")]
    resource: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    object: Option<ObjectName>,
    #[serde(flatten)]
    rest: Map<String, Value>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    differences: Vec<Difference>,
}

#[derive(Deserialize, Serialize)]
struct ObjectName {
    kind: String,
    namespace: String,
    name: String,
}

#[derive(Deserialize, Serialize)]
struct Difference {
    path: String,
    #[serde(flatten)]
    values: Values,
}

#[derive(Deserialize, Serialize)]
#[serde(untagged)]
enum Values {
    Shown {
        from: Value,
        to: Value,
    },
    /// The values differ only in what is hidden.
    Hidden {
        value: String,
    },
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

/// Returns whether `TYPE` or `TYPE/NAME` is of Secrets, in any spelling, such as `Secret/a` or `secrets.v1`.
fn names_secrets(subject: &str) -> bool {
    let word = subject.split(['/', '.']).next().unwrap_or_default();
    word.eq_ignore_ascii_case("secret") || word.eq_ignore_ascii_case("secrets")
}

impl Changes {
    /// Returns the namespaces of the objects whose fields are shown. Those of a history are in `of_call`.
    fn namespaces<'a>(&'a self, of_call: &'a str) -> Vec<Option<&'a str>> {
        let modified = self.items.iter().filter(|change| !change.differences.is_empty());
        let mut names: BTreeSet<&str> =
            modified.map(|change| change.object.as_ref().map_or(of_call, |object| object.namespace.as_str())).collect();
        names.remove("");
        if names.len() > MAX_NAMESPACES { vec![None] } else { names.into_iter().map(Some).collect() }
    }

    fn hide(&mut self, mut known: KnownSecrets, subject: Option<&str>) {
        // An earlier password of a variable may also stand in the earlier command.
        self.for_each(subject, |values, place| {
            if let Values::Shown { from, to } = values {
                known.add_changed_part(from, place);
                known.add_changed_part(to, place);
            }
        });
        let filter = known.filter();
        self.for_each(subject, |values, place| {
            let Values::Shown { from, to } = values else { return };
            filter.hide(from, place);
            filter.hide(to, place);
            if from == to {
                *values = Values::Hidden { value: "changed".to_owned() };
            }
        });
    }

    fn for_each(&mut self, subject: Option<&str>, mut on_difference: impl FnMut(&mut Values, Place<'_>)) {
        for change in &mut self.items {
            let is_secret = change.resource.as_deref().or(subject).is_none_or(names_secrets);
            for Difference { path, values } in &mut change.differences {
                on_difference(values, Place::of_path(path, is_secret));
            }
        }
    }
}
