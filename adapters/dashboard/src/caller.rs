//! The signed-in user on whose behalf a request runs.

use crate::api::Api;
use crate::masking::{Mask, MaskCache};
use crate::members;
use crate::rejection::Rejection;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_http::User;
use steersman_projects::ApiClient;
use steersman_projects::hiding::Place;
use steersman_projects::memory::MemoryOutput;

/// The fields in which an object, a table row or a background job can quote a program.
const QUOTING_FIELDS: [&str; 6] = ["status", "message", "note", "cells", "error", "parameters"];

/// A user, with the API as they may use it. Clones are cheap.
#[derive(Clone)]
pub(crate) struct Caller {
    pub(crate) user: User,
    pub(crate) api: Api,
    masks: Arc<MaskCache>,
}

impl Caller {
    pub(crate) fn new(api: &Api, user: User, masks: Arc<MaskCache>) -> Self {
        Caller { api: api.of_user(&user), user, masks }
    }

    /// Returns a client for services that print nothing.
    pub(crate) fn client(&self) -> ApiClient {
        self.api.client("default", Arc::new(MemoryOutput::default()))
    }

    /// Returns the namespaces that the pages show. The empty name stands for all.
    pub(crate) async fn namespaces(&self) -> Result<Vec<String>, Rejection> {
        if self.user.can_read() {
            Ok(vec![String::new()])
        } else {
            members::namespaces(&self.api, &self.user, "list").await
        }
    }

    pub(crate) async fn mask(&self, namespace: &str) -> Arc<Mask> {
        // The API leaves the masking of Secrets to anyone whose roles can read them, even in a read-only session.
        let api = self.api.with_read_only(false).client("default", Arc::new(MemoryOutput::default()));
        self.masks.get(&api, &self.user, namespace).await
    }

    /// Masks the messages in objects or table rows. `namespace` applies to the items that have none of their own.
    pub(crate) async fn mask_messages(&self, items: &mut [Value], namespace: &str) {
        let mut by_namespace = BTreeMap::<String, Vec<&mut Value>>::new();
        for item in items {
            let own = item.get("object").unwrap_or(item)["metadata"]["namespace"].as_str();
            by_namespace.entry(own.unwrap_or(namespace).to_owned()).or_default().push(item);
        }
        for (namespace, items) in by_namespace {
            let mask = self.mask(&namespace).await;
            for item in items {
                for field in QUOTING_FIELDS {
                    item.get_mut(field)
                        .into_iter()
                        .for_each(|value| mask.filter.hide(value, Place::of_path(field, false)));
                }
            }
        }
    }
}
