//! The messages in which nodes and controllers quote a program: those of Events, and of the status of pods and releases.
//!
//! No other field is searched. A user who can write a field could learn from it which of many guesses is a password.

use super::{Extent, Masks, list};
use crate::status::Failure;
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_application::hiding::Mask;
use steersman_application::releases::RELEASE;
use steersman_diagnosis::Collection;
use steersman_domain::ports::Change;
use steersman_domain::{Event, Key, Kind, Object, Pod, Stored, Str};
use steersman_driver::api::Api;
use steersman_driver::api::explain::Explanation;

impl Masks<'_> {
    /// Replaces an object by a copy without the values in its messages, if it has any.
    pub async fn hide(&mut self, stored: &mut Arc<Stored>) -> Result<(), Failure> {
        let extent = match stored.key.kind {
            Kind::Event | Kind::Pod => Extent::Unknown,
            _ if is_release(&stored.key) => Extent::All,
            _ => return Ok(()),
        };
        let mask = self.of_namespace(&stored.key.namespace, extent).await?;
        if mask.is_empty() {
            return Ok(());
        }
        if let Some(object) = hidden_copy(stored, mask)? {
            *stored = Arc::new(Stored::new(stored.key.clone(), stored.revision, object).written_by(&stored.by));
        }
        // A long list with many values must not keep this thread from other requests.
        tokio::task::yield_now().await;
        Ok(())
    }

    /// Works like [`Masks::hide`] for several objects.
    pub async fn hide_all(&mut self, objects: &mut [Arc<Stored>]) -> Result<(), Failure> {
        for stored in objects {
            self.hide(stored).await?;
        }
        Ok(())
    }

    /// Works like [`Masks::hide`] for the states whose differences a history shows.
    pub async fn hide_in_change(&mut self, change: &mut Change) -> Result<(), Failure> {
        if let Change::Put { before: Some(before), after } = change {
            self.hide(before).await?;
            self.hide(after).await?;
        }
        Ok(())
    }

    /// Hides the values in the decisions about a release, which repeat its messages.
    pub async fn hide_in_explanation(&mut self, key: &Key, explanation: &mut Explanation) -> Result<(), Failure> {
        if is_release(key) {
            let mask = self.of_namespace(&key.namespace, Extent::All).await?;
            let steps = explanation.history.iter_mut().map(|step| &mut step.why);
            for text in steps.chain([&mut explanation.summary]) {
                *text = mask.hide_whole_values(text);
            }
        }
        Ok(())
    }

    /// Hides the values where an error quotes the status of a pod's container. The rest of the error is not searched,
    /// since it may repeat the request.
    pub async fn hide_in_error(&mut self, pod: &Key, error: &mut Failure) -> Result<(), Failure> {
        let Ok(stored) = self.server.api().get_local(pod).await else { return Ok(()) };
        let Some(status) = stored.typed::<Pod>().map(|pod| &pod.status) else { return Ok(()) };
        for container in status.init_container_statuses.iter().chain(&status.container_statuses) {
            for end in [&container.state.terminated, &container.last_state.terminated].into_iter().flatten() {
                if !end.message.is_empty() && error.message.contains(end.message.as_str()) {
                    let hidden = self.of_namespace(&pod.namespace, Extent::All).await?.hide_whole_values(&end.message);
                    error.message = error.message.replace(end.message.as_str(), &hidden);
                }
            }
        }
        Ok(())
    }

    /// Returns the mask for all Secrets of a namespace, since an Event or a release outlives the pod that it quotes.
    async fn of_namespace(&mut self, namespace: &str, extent: Extent) -> Result<&Mask, Failure> {
        let id = (Str::from(namespace), extent);
        if !self.of_namespaces.contains_key(&id) {
            let mut mask = self.read(namespace, None, extent).await?;
            if !mask.is_empty() {
                let names = public_names(self.server.api(), namespace).await?;
                mask = mask.except(|value| names.contains(value) || value.parse::<bool>().is_ok());
            }
            self.of_namespaces.insert(id.clone(), mask);
        }
        Ok(&self.of_namespaces[&id])
    }
}

fn is_release(key: &Key) -> bool {
    let names = key.kind_names();
    RELEASE.group == names.group && RELEASE.kind == names.kind
}

/// Returns the names that the messages of nodes have, with their words. A Secret often has one as a value, such as the
/// user `postgres`, and a diagnosis reads these names from the messages.
async fn public_names(api: &Api, namespace: &str) -> Result<BTreeSet<String>, ApiError> {
    let mut names = BTreeSet::from([Str::from(namespace)]);
    names.extend(list(api, Kind::Service, namespace).await?.iter().map(|stored| stored.key.name.clone()));
    for pod in list(api, Kind::Pod, namespace).await?.iter().filter_map(|stored| stored.typed::<Pod>()) {
        names.insert(pod.metadata.name.clone());
        names.extend(pod.references().into_iter().map(|key| key.name));
        for container in pod.spec.init_containers.iter().chain(&pod.spec.containers) {
            names.extend([container.name.clone(), container.image.clone()]);
        }
    }
    let words = names.iter().flat_map(|name| name.split(|letter: char| !letter.is_alphanumeric()));
    Ok(words.chain(names.iter().map(Str::as_str)).map(str::to_owned).collect())
}

/// Returns an object without the values in its messages, or `None` if it has none.
fn hidden_copy(stored: &Stored, mask: &Mask) -> Result<Option<Object>, Failure> {
    if let Some(event) = stored.typed::<Event>() {
        let message = mask.hide_whole_values(&event.message);
        if event.message == message.as_str() {
            return Ok(None);
        }
        return Ok(Some(Object::Event(Arc::new(Event { message: message.into(), ..Event::clone(event) }))));
    }
    // The structs lack some parts of a status, such as that of ephemeral containers.
    let mut json: Value =
        serde_json::from_slice(&stored.object.manifest()).map_err(|error| Failure::internal(error.to_string()))?;
    if !json.get_mut("status").is_some_and(|status| hide_messages(status, mask)) {
        return Ok(None);
    }
    Collection::of(&stored.key).decode(json).map(Some).map_err(|error| Failure::internal(error.to_string()))
}

/// Hides the values in all fields with the name `message`. Returns whether there were any.
fn hide_messages(value: &mut Value, mask: &Mask) -> bool {
    let mut has_changed = false;
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| has_changed |= hide_messages(item, mask)),
        Value::Object(fields) => {
            if let Some(Value::String(message)) = fields.get_mut("message") {
                let hidden = mask.hide_whole_values(message);
                has_changed = hidden != *message;
                *message = hidden;
            }
            fields.values_mut().for_each(|field| has_changed |= hide_messages(field, mask));
        }
        _ => {}
    }
    has_changed
}
