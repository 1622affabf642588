//! Finds the namespace grant whose user could be behind a write.
//!
//! Besides making requests under their own name, such a user can get the token of any service account in the namespace,
//! and can have the release controller write objects for them.

use crate::api::write::batch::WriteBatch;
use steersman_application::client::ApiError;
use steersman_application::controllers::FIELD_MANAGER;
use steersman_application::grants::{self, can_create_pods, confinement, is_confined_to, service_account_of};
use steersman_application::releases::{ACCESS_NAMESPACE, RELEASE, Reference, Release, UNDO_SUFFIX, WRITTEN_BY};
use steersman_domain::dynamic::builtin::{CLUSTER_ROLE, CLUSTER_ROLE_BINDING, ROLE};
use steersman_domain::ports::{ListQuery, Scope};
use steersman_domain::views::rbac::{Binding, Role};
use steersman_domain::{Key, Kind, Object, ObjectMeta, Str};

/// A writer that the user of a grant could control.
pub(super) enum Writer {
    ServiceAccount(Key),
    /// The release controller, on behalf of the Release with this name and UID.
    Release {
        name: Str,
        uid: Str,
    },
}

/// Returns the release for which a controller writes an object. An undo does not count, because it only puts back what was
/// there before.
fn release_of(object: &Object) -> Option<Writer> {
    let metadata = object.meta();
    // The pods that pull a release's images have the security context of its workloads.
    if object.kind() == Kind::Pod {
        let owner = metadata.owner_references.iter().find(|owner| owner.kind == RELEASE.kind)?;
        return Some(Writer::Release { name: owner.name.clone(), uid: owner.uid.as_str().into() });
    }
    let mark = metadata.annotations.get(WRITTEN_BY).filter(|mark| !mark.ends_with(UNDO_SUFFIX))?;
    // ReplicaSets and ControllerRevisions only inherit the annotation, and the controller keeps its own records in Secrets.
    Reference::of(&object.key()).released_kind().filter(|released| released.kind != "Secret")?;
    let (name, uid) = mark.split_once('/')?;
    Some(Writer::Release { name: name.into(), uid: uid.into() })
}

impl WriteBatch<'_> {
    pub(super) fn writer_of(&self, object: &Object) -> Option<Writer> {
        if self.user.is_empty() && self.field_manager == FIELD_MANAGER {
            return release_of(object);
        }
        service_account_of(&self.user).map(Writer::ServiceAccount)
    }

    /// Returns whether the release controller is writing an object, other than to undo a release.
    pub(in crate::api::admission) fn is_by_release(&self, object: &Object) -> bool {
        matches!(self.writer_of(object), Some(Writer::Release { .. }))
    }

    /// Returns the name of a grant without host access whose user could be behind a write to a namespace.
    pub(super) async fn grant_behind(
        &mut self,
        writer: Writer,
        namespace: &ObjectMeta,
    ) -> Result<Option<Str>, ApiError> {
        let account = match writer {
            Writer::ServiceAccount(account) => account,
            Writer::Release { name, uid } => {
                let stored = self.get_cached(&RELEASE.key(&namespace.name, &name)).await?;
                let release = stored.filter(|it| it.object.meta().uid.as_str() == uid.as_str());
                // Deleting a release while the controller writes its objects must not skip the check.
                let Some(release) = release else { return self.grant_for(namespace).await };
                let Some(account) = service_account_of(&Release::of(&release.object).spec.author) else {
                    return Ok(None);
                };
                account
            }
        };
        if account.namespace == ACCESS_NAMESPACE {
            return match self.get_cached(&account).await? {
                Some(grant) if is_confined_to(grant.object.meta(), namespace) => Ok(Some(account.name)),
                Some(grant) if confinement(grant.object.meta()).is_none() => Ok(None),
                // The admin of a namespace can bind a role there to the grant of another one.
                Some(_) | None => self.grant_for(namespace).await,
            };
        }
        let Some(grant) = self.grant_for(namespace).await? else { return Ok(None) };
        if account.namespace != namespace.name
            && let Some(home) = self.get_cached(&Key::cluster(Kind::Namespace, &account.namespace)).await?
            && self.grant_for(home.object.meta()).await?.is_none()
        {
            return Ok(None);
        }
        Ok(if self.can_create_pods_anywhere(&account).await? { None } else { Some(grant) })
    }

    /// Returns the name of a grant that can create pods in a namespace, and does not allow host access. An expired grant
    /// counts too, because the service account tokens that its user took may still be valid.
    async fn grant_for(&mut self, namespace: &ObjectMeta) -> Result<Option<Str>, ApiError> {
        let scope = Scope::namespaced(Kind::ServiceAccount, ACCESS_NAMESPACE);
        let accounts = self.api.store.list(ListQuery { scope, ..ListQuery::default() }).await?.items;
        for account in &accounts {
            let grant = account.object.meta();
            if !is_confined_to(grant, namespace) {
                continue;
            }
            let name = grant.annotations.get(grants::ROLE).map_or("", Str::as_str);
            let role = match self.role(&ROLE.key(&namespace.name, name)).await? {
                Some(role) => Some(role),
                None => self.role(&CLUSTER_ROLE.key("", name)).await?,
            };
            if role.is_none_or(|role| can_create_pods(&role)) {
                return Ok(Some(grant.name.clone()));
            }
        }
        Ok(None)
    }

    /// Returns whether an administrator has let a service account create pods in all namespaces, as for an operator.
    async fn can_create_pods_anywhere(&mut self, account: &Key) -> Result<bool, ApiError> {
        let query = ListQuery { scope: CLUSTER_ROLE_BINDING.scope(), ..ListQuery::default() };
        let bindings = self.api.store.list(query).await?.items;
        for stored in &bindings {
            let Some(Binding { role_ref, subjects }) = Binding::parse(&stored.object) else { continue };
            let is_bound = subjects.iter().any(|subject| {
                subject.service_account() == Some(account.name.as_str())
                    && account.namespace == subject.namespace_or("")
            });
            if is_bound
                && self.role(&CLUSTER_ROLE.key("", &role_ref.name)).await?.is_some_and(|it| can_create_pods(&it))
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn role(&mut self, key: &Key) -> Result<Option<Role>, ApiError> {
        Ok(self.get_cached(key).await?.and_then(|stored| Role::parse(&stored.object)))
    }
}
