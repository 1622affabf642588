//! History API, which Kubernetes does not have: the readable revisions, the changes of an object,
//! and the differences between two revisions. To read objects at a past revision, clients use
//! Kubernetes' own `resourceVersionMatch=Exact`.

mod rights;

use crate::call::Call;
use crate::wire::body::Body;
use http::{Response, StatusCode};
use rights::Rights;
use serde_json::{Value, json};
use std::time::Duration;
use steersman_apiserver::address::Address;
use steersman_apiserver::definitions::CustomKind;
use steersman_apiserver::history::{item, items};
use steersman_apiserver::informer::Objects;
use steersman_apiserver::resource::BUILTIN;
use steersman_apiserver::status::Failure;
use steersman_domain::ports::Scope;
use steersman_domain::{Kind, Revision, Time};
use steersman_driver::api::{ObjectDiff, Point};

/// Default limit of an object's changes: a busy day for most objects.
const DEFAULT_LIMIT: usize = 100;
/// Number of objects to compare before yielding to other tasks, which takes a few milliseconds.
const YIELD_EVERY: usize = 100;

impl Call<'_> {
    /// Parses a revision parameter: a number, or a time at which the revision was the newest.
    pub(crate) async fn revision_param(&self, parameter: &str) -> Result<Option<Revision>, Failure> {
        let text = self.query.get(parameter);
        if text.is_empty() {
            return Ok(None);
        }
        if let Ok(index) = text.parse() {
            return Ok(Some(Revision(index)));
        }
        let time = Time::parse(text).map_err(|_| {
            let message = format!("Invalid value: {text:?}: must be a revision or a time such as 2006-01-02T15:04:05Z");
            Failure::invalid_parameter(parameter, message)
        })?;
        // Times are given in whole seconds. A time includes all of its second.
        let end = if text.contains('.') { Duration::ZERO } else { Duration::from_micros(999_999) };
        Ok(Some(self.api().revision_at(time.after(end)).await?))
    }

    /// Returns the range of readable revisions, and with `at` the revision at that time.
    pub(crate) async fn revisions(self) -> Result<Response<Body>, Failure> {
        let (oldest, newest) = self.api().retained_range().await?;
        let mut response = json!({"kind": "Revisions", "apiVersion": "steersman.io/v1",
            "oldest": point_json(oldest), "newest": point_json(newest)});
        if let Some(revision) = self.revision_param("at").await? {
            response["at"] = point_json(self.api().point(revision).await?);
        }
        if let Some(time) = self.service.source_lost_since() {
            response["sourceLostSince"] = json!(time);
        }
        Ok(self.json(StatusCode::OK, &response))
    }

    /// Returns the changes of an object.
    pub(crate) async fn history(&self, address: &Address) -> Result<Response<Body>, Failure> {
        let key = address.key().ok_or_else(Failure::no_such_path)?;
        let max = self.query.number("limit")?.and_then(|limit| usize::try_from(limit).ok()).filter(|limit| *limit > 0);
        let mut history = self.api().history(&key, max.unwrap_or(DEFAULT_LIMIT)).await?;
        if let Some(mut masks) = self.masks()? {
            for (_, change) in &mut history.changes {
                masks.hide_in_change(change).await?;
            }
        }
        let response = json!({"kind": "History", "apiVersion": "steersman.io/v1", "since": point_json(history.since),
            "metadata": {"remainingItemCount": history.left_out}, "items": items(&history)});
        Ok(self.json(StatusCode::OK, &response))
    }

    /// Returns the differences between the revisions `from` and `to`; the default for `to` is now.
    /// `namespace` and `resource` (such as `deployments.apps`, repeatable) restrict the result.
    /// It has the resources that the user may list there, and names the others.
    pub(crate) async fn changes(self) -> Result<Response<Body>, Failure> {
        let definitions = self.server().definitions().await?;
        let resources: Vec<&str> = self.query.all("resource").collect();
        let namespace = self.query.get("namespace");
        let rights = Rights { user: self.user, namespace, policy: self.server().rbac().policy(self.api()).await? };
        let left_out = rights.left_out(&resources, &definitions)?;
        let from = self.revision_param("from").await?;
        let from = from.ok_or_else(|| Failure::invalid_parameter("from", "Required value: a revision or a time"))?;
        let to = match self.revision_param("to").await? {
            Some(to) => to,
            None => self.api().head().await?.revision,
        };
        let kinds: Vec<Kind> =
            resources.iter().map(|name| stored_kind(name, &definitions)).collect::<Result<_, _>>()?;
        let scope = match kinds[..] {
            [kind] if !namespace.is_empty() => Scope::namespaced(kind, namespace),
            [kind] => Scope::kind(kind),
            _ => Scope::default(),
        };
        let bounds = (self.api().point(from).await?, self.api().point(to).await?);
        let mut masks = self.masks()?;
        let mut items = Vec::new();
        for (index, ObjectDiff { mut before, mut after, last, by }) in
            self.api().changed(scope, from, to).await?.into_iter().enumerate()
        {
            let Some(stored) = after.as_ref().or(before.as_ref()).cloned() else { continue };
            let key = &stored.key;
            let is_selected = (resources.is_empty() || resources.contains(&key.qualified_plural().as_str()))
                && (namespace.is_empty() || key.namespace.as_str() == namespace);
            if !is_selected || !rights.may_list(key) {
                continue;
            }
            if let (Some(masks), Some(before), Some(after)) = (&mut masks, &mut before, &mut after) {
                masks.hide(before).await?;
                masks.hide(after).await?;
            }
            let mut item = item(before.as_deref(), after.as_deref(), last, &by);
            // The object may have been changed back.
            if item["type"] == "MODIFIED" && item["differences"].as_array().is_some_and(Vec::is_empty) {
                continue;
            }
            item["resource"] = json!(key.qualified_plural());
            item["object"] =
                json!({"kind": key.kind_names().kind, "namespace": key.namespace.as_str(), "name": key.name.as_str()});
            items.push(item);
            if index % YIELD_EVERY == YIELD_EVERY - 1 {
                tokio::task::yield_now().await;
            }
        }
        let mut response = json!({"kind": "Changes", "apiVersion": "steersman.io/v1",
            "from": point_json(bounds.0), "to": point_json(bounds.1), "items": items});
        if !left_out.is_empty() {
            response["leftOut"] = left_out.into();
        }
        Ok(self.json(StatusCode::OK, &response))
    }
}

fn point_json(point: Point) -> Value {
    json!({"resourceVersion": point.revision, "time": point.time})
}

/// Returns the kind under which the objects of a resource are stored.
fn stored_kind(resource: &str, definitions: &Objects<CustomKind>) -> Result<Kind, Failure> {
    let builtin =
        BUILTIN.iter().find(|known| known.stored_as.is_some() && known.key("", "").qualified_plural() == resource);
    let custom = || definitions.get(&(Default::default(), resource.into())).map(|_| Kind::Dynamic);
    builtin.and_then(|known| known.stored_as).or_else(custom).ok_or_else(|| {
        let message = format!(
            "Invalid value: {resource:?}: must be a plural resource name with its group, such as deployments.apps"
        );
        Failure::invalid_parameter("resource", message)
    })
}
