//! Creates the objects of a restore's plan. An object that exists stays as it is.

use super::server::{Server, change, options};
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_application::backups::restore::objects::{FinalStatus, NewObject, is_release};
use steersman_application::client::{ApiError, Client, Part};
use steersman_application::jobs::queue_object;
use steersman_application::releases;
use steersman_domain::backups::Report;
use steersman_domain::dynamic::Dynamic;
use steersman_domain::dynamic::builtin::CUSTOM_RESOURCE_DEFINITION;
use steersman_domain::volume_copies::RESTORING;
use steersman_domain::{Key, Object, OwnerReference, Uid};

/// Creates the objects that are missing. Returns the number of those that were refused.
pub(super) async fn create(server: &Server, planned: &[NewObject], report: &dyn Report) -> usize {
    let client = &*server.client;
    let Some(namespace) = planned.first().map(|new| &new.object.meta().namespace) else { return 0 };
    let mut uids = BTreeMap::new();
    let mut created = Vec::new();
    let mut failures = 0;
    let mut fail = |key: &Key, problem: String| {
        report.warn(format!("{}/{} {problem}", key.qualified_plural(), key.name));
        failures += 1;
    };
    let is_job_data = |object: &Object| queue_object::is_part_of_queue(&object.key());
    let own_kinds =
        [(is_release as fn(&Object) -> bool, release_definitions()), (is_job_data, queue_object::definitions().into())];
    for (is_instance, definitions) in own_kinds {
        if let Some(first) = planned.iter().find(|new| is_instance(&new.object))
            && let Err(error) = define(client, definitions).await
        {
            let problem = format!("cannot be read, because its CustomResourceDefinition could not be created: {error}");
            fail(&first.object.key(), problem);
        }
    }
    for new in planned {
        // Admission would make the server the author of a Release, and the API does not serve job records.
        let writer: &dyn Client =
            if is_release(&new.object) || is_job_data(&new.object) { &*server.api } else { client };
        match create_one(writer, new).await {
            Ok((uid, is_new)) => {
                uids.insert(new.former_uid.clone(), uid);
                created.extend(is_new.then_some(new));
            }
            // A controller was faster, as with the default service account.
            Err(ApiError::AlreadyExists(_)) => {}
            Err(error) => fail(&new.object.key(), format!("was not restored: {error}")),
        }
    }
    for new in &created {
        let key = new.object.key();
        let owners = new_owners(&new.owners, &uids);
        let give_owners = |object: &mut Object| object.meta_mut().owner_references.clone_from(&owners);
        if !owners.is_empty()
            && let Err(error) = change(client, &key, Part::Main, &options("restore"), &give_owners).await
        {
            fail(&key, format!("is missing its owner references: {error}"));
        }
    }
    let mut summary = format!("{} of {} objects created in namespace {namespace}", created.len(), planned.len());
    if failures == 0 && created.len() < planned.len() {
        summary.push_str("; the rest already existed or were created by controllers");
    }
    report.note(summary);
    failures
}

/// Returns the UID of the object, and whether it is new.
async fn create_one(client: &dyn Client, new: &NewObject) -> Result<(Uid, bool), ApiError> {
    let key = new.object.key();
    let (stored, is_new) = match client.get(&key).await {
        Err(ApiError::NotFound(_)) => (client.create(new.object.clone(), &options("restore")).await?, true),
        found => (found?, false),
    };
    // An interrupted restore has left the annotation too.
    if let Some(status) = &new.end
        && stored.object.meta().annotations.contains_key(RESTORING)
    {
        finish(client, &key, status).await?;
    }
    Ok((stored.object.meta().uid.clone(), is_new))
}

fn release_definitions() -> Vec<Object> {
    let object = |json| CUSTOM_RESOURCE_DEFINITION.object(json).expect("a built-in definition is an object");
    releases::definitions().into_iter().map(object).collect()
}

/// Defines some of Steersman's own kinds, which a cluster lacks until it first uses them.
async fn define(client: &dyn Client, definitions: Vec<Object>) -> Result<(), ApiError> {
    for definition in definitions {
        match client.create(definition, &options("restore")).await {
            Ok(_) | Err(ApiError::AlreadyExists(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Gives a held Job or Release the status with which it had finished, and then hands it to its controller.
async fn finish(client: &dyn Client, key: &Key, status: &FinalStatus) -> Result<(), ApiError> {
    change(client, key, Part::Status, &options("restore"), &|object| set_status(object, status)).await?;
    change(client, key, Part::Main, &options("restore"), &resume).await.map(drop)
}

/// Hands a restored object back to its controller.
fn resume(object: &mut Object) {
    if let Object::Job(job) = object {
        Arc::make_mut(job).spec.suspend = Some(false);
    }
    object.meta_mut().annotations.remove(RESTORING);
}

/// Gives a restored Job or Release the status that it had in the backup.
fn set_status(object: &mut Object, status: &FinalStatus) {
    match status {
        FinalStatus::Job(status) => {
            if let Object::Job(job) = object {
                Arc::make_mut(job).status.clone_from(status);
            }
        }
        FinalStatus::Release(status) => {
            if let Some(release) = Dynamic::of(object) {
                *object = release.with_status(&serde_json::json!(status));
            }
        }
    }
}

/// Returns the references to those owners that exist again.
fn new_owners(saved: &[OwnerReference], uids: &BTreeMap<Uid, Uid>) -> Vec<OwnerReference> {
    let mut owners = Vec::new();
    for owner in saved {
        if let Some(uid) = uids.get(&owner.uid) {
            owners.push(OwnerReference { uid: uid.clone(), ..owner.clone() });
        }
    }
    owners
}
