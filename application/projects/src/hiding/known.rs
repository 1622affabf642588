//! The confidential values of a namespace, as far as the user may read them.

use super::Filter;
use super::exposed::ExposedVariables;
use super::places::{Place, visit};
use super::replicas::PodOutline;
use crate::api::{ApiClient, ApiRequest, encode};
use crate::errors::Result;
use crate::{lists, typed};
use serde_json::Value;
use std::collections::BTreeSet;
use steersman_application::hiding::{Mask, masked_values, url_password};
use steersman_domain::{Kind, Pod, Secret};

/// The size of the values that are kept. The shortest ones stay, since a long one is rarely a password.
const MAX_BYTES: usize = 4 * 1024 * 1024;
/// The lines of values that are looked for, each by a search of the whole output.
const MAX_LINES: usize = 10_000;

struct Listed {
    version: &'static str,
    plural: &'static str,
}

/// The kinds with values or names. ReplicaSets and ControllerRevisions have the variables of earlier pods, whose logs may
/// still be kept.
const LISTED: [Listed; 8] = [
    Listed { version: "/api/v1", plural: "secrets" },
    Listed { version: "/api/v1", plural: "pods" },
    Listed { version: "/api/v1", plural: "configmaps" },
    Listed { version: "/api/v1", plural: "services" },
    Listed { version: "/apis/apps/v1", plural: "replicasets" },
    Listed { version: "/apis/apps/v1", plural: "controllerrevisions" },
    Listed { version: "/apis/apps/v1", plural: "statefulsets" },
    Listed { version: "/apis/batch/v1", plural: "jobs" },
];

/// Values that are hidden wherever they appear.
#[derive(Clone, Default)]
pub struct KnownSecrets {
    /// The values with their lengths, so that the longest one is the last.
    values: BTreeSet<(usize, String)>,
    bytes: usize,
    /// The names of objects and images, and their words. A Secret often has the name of a host or a database as a value.
    public: BTreeSet<String>,
    exposed: ExposedVariables,
    are_secrets_used: bool,
    are_secrets_unread: bool,
}

impl KnownSecrets {
    /// Returns a filter for output that must appear even if nothing can be read. It then hides values by their names.
    pub async fn into_filter(mut self, api: &ApiClient, namespace: &str, revision: &str) -> Filter {
        if self.read(api, Some(namespace), revision).await.is_err() {
            self.note_unread_secrets();
        }
        self.filter()
    }

    /// Adds the values of a namespace, or of all. An empty revision means now.
    ///
    /// # Errors
    /// When a list fails for another reason than the rights of the user.
    pub async fn read(&mut self, api: &ApiClient, namespace: Option<&str>, revision: &str) -> Result<()> {
        let mut scope = String::new();
        if let Some(namespace) = namespace {
            scope += "/namespaces/";
            encode(namespace, &mut scope);
        }
        for Listed { version, plural } in LISTED {
            let request = ApiRequest::get(format!("{version}{scope}/{plural}")).at(revision);
            let read =
                if plural == "pods" { self.read_pods(api, request).await } else { self.read_list(api, request).await };
            match read {
                Err(error) if error.has_status(403) => self.are_secrets_unread |= plural == "secrets",
                result => result?,
            }
        }
        Ok(())
    }

    async fn read_list(&mut self, api: &ApiClient, request: ApiRequest) -> Result<()> {
        let mut chunks = api.in_chunks(request);
        while let Some(chunk) = chunks.next().await? {
            lists::items(&chunk).into_iter().for_each(|object| self.add_live_object(object));
        }
        Ok(())
    }

    /// Works like [`Self::read_list`], but decodes only one of each set of replicas.
    async fn read_pods(&mut self, api: &ApiClient, request: ApiRequest) -> Result<()> {
        let mut chunks = api.in_chunks(request);
        let mut seen = BTreeSet::new();
        while let Some(pods) = chunks.next_items().await? {
            for pod in pods {
                let outline: PodOutline<'_> = serde_json::from_str(pod.get())?;
                if outline.replica_key().is_none_or(|key| seen.insert(key)) {
                    let mut object: Value = serde_json::from_str(pod.get())?;
                    object["kind"] = "Pod".into();
                    self.add_live_object(object);
                } else {
                    self.add_name(outline.name());
                }
            }
        }
        Ok(())
    }

    /// Notes that the objects come from a source without the values of Secrets, such as a mirror.
    pub fn note_unread_secrets(&mut self) {
        self.are_secrets_unread = true;
    }

    /// Works like [`Self::add_object`], and also adds all the variables of a Compose workload that does not record their
    /// origin. That is too strict for a rollback, which would keep every setting.
    pub fn add_live_object(&mut self, object: Value) {
        self.exposed.add(&object);
        self.add_object(object);
    }

    /// Adds the values in a part of an object's earlier or later version.
    pub fn add_changed_part(&mut self, part: &mut Value, place: Place<'_>) {
        visit(part, place, &mut |value, place| {
            if let Some(text) = value.as_str()
                && place.variable().is_some_and(|name| self.exposed.has_name(name))
            {
                self.add(text);
            }
        });
        self.add_part(part, place);
    }

    /// Adds the values of an object of any kind.
    pub fn add_object(&mut self, mut object: Value) {
        // These fields are most of a pod, and have only the names of other fields.
        if let Some(Value::Object(metadata)) = object.get_mut("metadata") {
            metadata.remove("managedFields");
        }
        let metadata = typed::metadata(&object);
        self.add_name(&metadata.name);
        self.add_name(&metadata.namespace);
        if object["kind"] == "Secret" {
            let values = masked_values(&typed::resource::<Secret>(&object));
            // Certificates are public, and their many lines would displace other values.
            values.iter().filter(|(key, _)| !key.ends_with(".crt")).for_each(|(_, value)| self.add(value));
            return;
        }
        if object["kind"] == "Pod" {
            let pod = typed::resource::<Pod>(&object);
            self.are_secrets_used |= pod.references().iter().any(|key| key.kind == Kind::Secret);
            for container in &pod.spec.containers {
                self.add_name(&container.name);
                self.add_name(&container.image);
            }
        }
        self.add_part(&mut object, Place::default());
    }

    /// Adds the values in the part of an object that is at a place.
    fn add_part(&mut self, part: &mut Value, place: Place<'_>) {
        visit(part, place, &mut |value, place| {
            let Some(text) = value.as_str() else { return };
            if let Some(password) = url_password(text) {
                self.add(&text[password]);
            }
            if place.is_confidential(value) {
                self.add(text);
            }
        });
    }

    fn add_name(&mut self, name: &str) {
        self.public.insert(name.to_owned());
        self.public.extend(name.split(|letter: char| !letter.is_alphanumeric()).map(str::to_owned));
    }

    fn add(&mut self, value: &str) {
        if self.values.insert((value.len(), value.to_owned())) {
            self.bytes += value.len();
        }
        while self.bytes > MAX_BYTES
            && let Some((length, _)) = self.values.pop_last()
        {
            self.bytes -= length;
        }
    }

    pub fn filter(&self) -> Filter {
        let values = self.values.iter().map(|(_, value)| value.as_str()).chain(self.exposed.values());
        let mask = Mask::with_limit(values, MAX_LINES);
        let known = mask.except(|value| self.is_public(value));
        Filter { known, lacks_secrets: self.are_secrets_used && self.are_secrets_unread }
    }

    /// Returns whether a value is a public name or a boolean, which stays visible even if a Secret contains it.
    fn is_public(&self, value: &str) -> bool {
        self.public.contains(value) || value.parse::<bool>().is_ok()
    }
}
