//! The admission of Releases, and the definitions of their kinds.

use super::WriteRequest;
use crate::access::attributes::{Attributes, Decision};
use crate::access::user::{SERVER, User};
use crate::server::ApiServer;
use crate::status::Failure;
use serde_json::json;
use steersman_application::client::{ApiError, Client as _, WriteOptions};
use steersman_application::releases::{self, KINDS, Phase, RELEASE, Release};
use steersman_domain::Object;
use steersman_domain::dynamic::Dynamic;
use steersman_domain::dynamic::builtin::CUSTOM_RESOURCE_DEFINITION;

impl WriteRequest<'_> {
    /// Completes a new Release with its author, and a rollback with the commit and the images to which it returns.
    pub(super) async fn admit_release(&self, object: Object) -> Result<Object, Failure> {
        let Release { metadata, mut spec, .. } = Release::of(&object);
        self.require_rights_of_release(&metadata.namespace).await?;
        spec.author = self.identity.user.name.to_string();
        if let Some(number) = spec.rollback_to {
            let key = RELEASE.key(&metadata.namespace, &releases::name_of(&spec.project, number));
            let source = Release::of(&self.api().get(&key).await?.object);
            if source.phase() != Phase::Succeeded {
                let message = format!("release {number} has not succeeded, so a rollback cannot return to it");
                return Err(Failure::bad_request(message));
            }
            spec.commit = source.spec.commit;
            spec.images = source.spec.images;
        }
        let mut value = Dynamic::of(&object).map(Dynamic::value).unwrap_or_default();
        value["spec"] = json!(spec);
        RELEASE.object(value).map_err(|error| Failure::bad_request(error.to_string()))
    }

    /// The controller writes the objects of a release with its own rights, so the author needs those rights too.
    async fn require_rights_of_release(&self, namespace: &str) -> Result<(), Failure> {
        let user = &self.identity.user;
        for kind in KINDS {
            for verb in ["create", "update", "delete"] {
                let attributes =
                    Attributes { verb, group: kind.group, resource: kind.plural, namespace, ..Attributes::default() };
                if let Decision::Denied(_) = self.server.decide(user, &attributes).await? {
                    return Err(user.forbidden(&attributes, "a release needs the role `edit`"));
                }
            }
        }
        Ok(())
    }
}

impl ApiServer {
    /// Defines the kinds Release and Preview, unless the cluster has them.
    ///
    /// # Errors
    /// When the API refuses a definition.
    #[doc(hidden)]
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
