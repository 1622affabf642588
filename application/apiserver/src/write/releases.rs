//! The admission of Releases and Previews, and the definitions of their kinds.

use super::WriteRequest;
use crate::access::attributes::{Attributes, Decision};
use crate::access::user::{SERVER, User};
use crate::server::ApiServer;
use crate::status::Failure;
use serde_json::json;
use steersman_application::client::{ApiError, Client as _, Selection, WriteOptions};
use steersman_application::releases::{self, KINDS, Phase, RELEASE, ROUTE_KINDS, Release, ReleasedKind};
use steersman_domain::Object;
use steersman_domain::dynamic::Dynamic;
use steersman_domain::dynamic::builtin::CUSTOM_RESOURCE_DEFINITION;

/// The controllers look at all of these in a namespace whenever one changes, so a tenant must not have many.
const MAX_UNFINISHED_RELEASES: usize = 20;
/// Only the first few get a namespace. The others have a refusal in their status.
const MAX_PREVIEW_OBJECTS: usize = 20;

impl WriteRequest<'_> {
    /// Completes a new Release with its author, and a rollback with the commit and the images to which it returns.
    pub(super) async fn admit_release(&self, object: Object) -> Result<Object, Failure> {
        let Release { metadata, mut spec, .. } = Release::of(&object);
        for kind in &KINDS {
            self.require_write_access(kind, &metadata.namespace, "a release needs the role `edit`").await?;
        }
        self.admit_release_routes(&object, None).await?;
        self.require_room(&object, MAX_UNFINISHED_RELEASES, "releases in progress", is_unfinished).await?;
        spec.author = self.identity.user.name.to_string();
        if let Some(number) = spec.rollback_to {
            let key = RELEASE.key(&metadata.namespace, &releases::name_of(&spec.project, number));
            let source = Release::of(&self.api().get(&key).await?.object);
            if source.phase() != Phase::Succeeded {
                let message = format!("release {number} did not succeed, so you cannot roll back to it");
                return Err(Failure::bad_request(message));
            }
            spec.commit = source.spec.commit;
            spec.images = source.spec.images;
        }
        let mut value = Dynamic::of(&object).map(Dynamic::value).unwrap_or_default();
        value["spec"] = json!(spec);
        RELEASE.object(value).map_err(|error| Failure::bad_request(error.to_string()))
    }

    /// Lets only a user who may change a kind of route set the checksum that allows a release to write it.
    pub(super) async fn admit_release_routes(&self, new: &Object, old: Option<&Object>) -> Result<(), Failure> {
        for (kind, annotation) in &ROUTE_KINDS {
            if new.meta().annotations.get(annotation) != old.and_then(|old| old.meta().annotations.get(annotation)) {
                self.require_write_access(kind, &new.meta().namespace, "the release includes such a route").await?;
            }
        }
        Ok(())
    }

    /// Refuses a new Preview if its namespace has many.
    pub(super) async fn admit_preview(&self, preview: &Object) -> Result<(), Failure> {
        self.require_room(preview, MAX_PREVIEW_OBJECTS, "previews", |_| true).await
    }

    /// Refuses a new object if its namespace has `limit` others of its kind that count.
    async fn require_room(
        &self,
        new: &Object,
        limit: usize,
        counted: &str,
        counts: fn(&Object) -> bool,
    ) -> Result<(), Failure> {
        let key = new.key();
        let Some(kind) = &self.address.wire.dynamic else { return Ok(()) };
        let all = self.api().list(&Selection { scope: kind.scope(), ..Selection::default() }).await?.items;
        let neighbours = all.iter().filter(|other| other.key.namespace == key.namespace);
        if neighbours.filter(|other| counts(&other.object)).count() < limit {
            return Ok(());
        }
        let message = format!("the namespace already has {limit} {counted}: delete one, or wait for one to finish");
        Err(ApiError::Forbidden { key, message }.into())
    }

    /// The controller writes the objects of a release with its own rights, so the author needs those rights too.
    async fn require_write_access(&self, kind: &ReleasedKind, namespace: &str, hint: &str) -> Result<(), Failure> {
        let user = &self.identity.user;
        for verb in ["create", "update", "delete"] {
            let attributes =
                Attributes { verb, group: kind.group, resource: kind.plural, namespace, ..Attributes::default() };
            if let Decision::Denied(_) = self.server.decide(user, &attributes).await? {
                return Err(user.forbidden(&attributes, hint));
            }
        }
        Ok(())
    }
}

/// Returns whether a Release is pending or in progress.
fn is_unfinished(release: &Object) -> bool {
    !Release::of(release).phase().is_final()
}

impl ApiServer {
    /// Defines the kinds Release and Preview, unless the cluster has them.
    ///
    /// # Errors
    /// When the API refuses a definition.
    pub async fn define_releases(&self) -> Result<(), ApiError> {
        let client = self.client(User::new(SERVER, &[]).into());
        let options = WriteOptions { field_manager: "releases".into(), ..WriteOptions::default() };
        for definition in releases::definitions() {
            let definition = CUSTOM_RESOURCE_DEFINITION.object(definition);
            let definition = definition.map_err(|error| ApiError::BadRequest(error.to_string()))?;
            match client.create(definition, &options).await {
                Ok(_) | Err(ApiError::AlreadyExists(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}
