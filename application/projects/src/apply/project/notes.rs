//! The refusals, warnings and notes of an apply that depend on the cluster.

use super::ReconcileOptions;
use super::existing::{CLAIM, LiveObject};
use crate::errors::{Error, Result};
use crate::follow::progress::unkept_volumes;
use crate::manifest::template;
use crate::ports::NodeImages;
use crate::project::services::Service;
use crate::project::{Project, list};
use crate::shell::shell_quote;
use crate::sources::Compose;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::Path;
use steersman_application::releases::preview_namespace;
use steersman_compose::model::MountKind;
use steersman_compose::{PROJECT_LABEL, object_name};
use steersman_domain::PersistentVolumeClaim;

/// Refuses the missing paths that Docker would not create, or warns that the paths are those of another machine.
pub(super) fn check_host_paths(compose: &Compose, intent: &ReconcileOptions) -> Result<()> {
    if compose.options.node.is_none() {
        if let Some(place) = &compose.translation.host_path {
            compose.host().note(format!(
                "Warning: {place}: the target cluster has no node on this machine, so these paths refer to the pod's \
                 node: apply the file on a cluster host, or use `configs` and named volumes"
            ));
        }
        return Ok(());
    }
    // A path that this user may not see can still be there for the node.
    let workspace = &compose.host().workspace;
    let is_missing =
        |path: &str| workspace.file_kind(Path::new(path)).is_err_and(|it| it.kind() == ErrorKind::NotFound);
    for mount in compose.project.services.values().flat_map(|service| &service.volumes) {
        if let Some(path) = &mount.source
            && mount.kind == MountKind::Bind
            && !mount.bind.create_host_path
            && is_missing(path)
        {
            return Err(Error::NotFound(format!(
                "{}: {path} does not exist: create it, or add `bind: {{create_host_path: true}}`",
                mount.keys.place
            )));
        }
    }
    // The other required paths are the directories of named volumes.
    for workload in compose.translation.objects.iter().filter(|it| it.is_workload() && intent.selects(it.service())) {
        for source in template(&workload.manifest).spec.volumes.iter().filter_map(|volume| volume.host_path.as_ref()) {
            if !source.kind.is_empty() && is_missing(&source.path) {
                return Err(Error::NotFound(format!(
                    "{}: the volume directory {} does not exist: mount its disk, or create it to start without its \
                     files",
                    workload.place, source.path
                )));
            }
        }
    }
    Ok(())
}

/// Refuses a new project that would take objects of another one in its namespace, as `my_app` would those of `my-app`.
/// A project that runs already gets a warning.
pub(super) fn check_other_projects(compose: &Compose, own: &[Service], foreign: &[LiveObject]) -> Result<()> {
    let translation = &compose.translation;
    let wanted: BTreeSet<(&str, &str)> = translation.objects.iter().map(|it| (it.kind(), it.name())).collect();
    let taken = foreign
        .iter()
        .find(|object| wanted.contains(&(object.kind(), object.name())) && !is_named_volume(object, compose));
    let name = &compose.project.name;
    let namespace = &translation.namespace;
    let cause = match (taken, foreign.first()) {
        (Some(object), _) => {
            let what = format!("{} {}", object.kind(), object.name());
            format!("the projects {name} and {} both have the {what} in the namespace {namespace}", object.project())
        }
        // Projects that share a namespace on purpose name it.
        (None, Some(object)) if compose.options.namespace.is_none() && own.is_empty() => {
            format!(
                "the project {name} would get the namespace {namespace}, which the project {} already uses",
                object.project()
            )
        }
        (None, _) => return Ok(()),
    };
    let remedy = "give one of them another `name` in its file, or another namespace with --namespace";
    if own.is_empty() {
        let other = taken.or(foreign.first()).map_or("", LiveObject::project);
        return Err(Error::Refused(format!(
            "{cause}: {remedy}. If you renamed the project's folder, write `name: {other}` to keep its data"
        )));
    }
    compose.host().note(format!("Warning: {cause}: {remedy}"));
    Ok(())
}

/// Returns whether an object is the claim of a volume that the project refers to by name.
fn is_named_volume(object: &LiveObject, compose: &Compose) -> bool {
    object.kind() == CLAIM && compose.translation.named_volumes.iter().any(|volume| volume.claim == object.name())
}

/// Prints the warnings that are due before the objects are applied.
pub(super) async fn before_apply(
    project: &Project,
    compose: &Compose,
    services: &[Service],
    images: &dyn NodeImages,
    intent: &ReconcileOptions,
) {
    warn_of_named_volumes(project, compose).await;
    if !compose.host().workspace.is_root() && compose.options.node.is_some() && images.is_available() {
        warn_of_users_without_root(compose);
    }
    if compose.is_followed {
        return;
    }
    // Only a node can tell what an image that is not known here keeps in volumes.
    let pods = services.iter().flat_map(Service::staying_pods);
    let warnings: BTreeSet<String> = pods.filter_map(unkept_volumes).collect();
    warnings.iter().for_each(|warning| compose.host().note(warning));
    let has_unknown_image = compose
        .project
        .services
        .keys()
        .any(|key| intent.selects(Some(&object_name(key))) && !compose.options.images.contains_key(key));
    if services.is_empty() && has_unknown_image {
        let command = format!("steer why -n {}", shell_quote(&project.namespace));
        compose.host().note(format!(
            "note: once the pods are running, `{command}` lists any VOLUME whose data an update would discard"
        ));
    }
}

/// Returns whether two namespaces differ, and neither is a preview. A preview is meant to have its own volumes.
fn is_other_project(namespace: &str, own: &str) -> bool {
    let preview = preview_namespace("", "");
    namespace != own && !namespace.contains(&preview) && !own.contains(&preview)
}

/// Warns of the volumes that Docker would share with another project. A claim belongs to its namespace.
async fn warn_of_named_volumes(project: &Project, compose: &Compose) {
    // Without a namespace of the user's choice, the project takes such a volume over or is refused.
    if compose.translation.named_volumes.is_empty() || compose.options.namespace.is_none() {
        return;
    }
    // A user with a role in one namespace may not look.
    let claims: Vec<PersistentVolumeClaim> = list(&project.api, None, PROJECT_LABEL).await.unwrap_or_default();
    for volume in &compose.translation.named_volumes {
        let mut named = claims.iter().map(|claim| &claim.metadata).filter(|claim| claim.name == volume.claim);
        if let Some(other) = named.find(|claim| is_other_project(&claim.namespace, &project.namespace)) {
            compose.host().note(format!(
                "Warning: {}: the volume {} is separate from the volume of the same name in the namespace {}: to share \
                 files, mount a directory of the host in both projects, or apply both with the same --namespace",
                volume.place, volume.claim, other.namespace
            ));
        }
    }
}

/// Warns of services that cannot write their bind mounts. Without root, the user's files belong to root in a container.
fn warn_of_users_without_root(compose: &Compose) {
    for service in compose.project.services.values() {
        let user = service.user.as_deref().and_then(|user| user.split(':').next());
        let (place, remedy) = match (user, service.environment.get("PUID").map(String::as_str)) {
            (Some(user), _) if !is_root(user) => (service.keys.of("user"), "remove `user`"),
            (_, Some(user)) if !is_root(user) => (service.keys.of("environment"), "set PUID and PGID to 0"),
            _ => continue,
        };
        if let Some(mount) = service.volumes.iter().find(|mount| mount.kind == MountKind::Bind && !mount.read_only) {
            compose.host().note(format!(
                "Warning: {place}: the cluster runs without root, so your files in {} belong to root in the \
                 container, and other users cannot write to them: {remedy}, or use a named volume",
                mount.target
            ));
        }
    }
}

/// Returns whether a `user` or `PUID` value means root.
fn is_root(user: &str) -> bool {
    matches!(user, "" | "0" | "root")
}

/// Names the objects that an apply leaves, although the files no longer have them.
pub(super) fn of_leftovers(compose: &Compose, unused_claims: &[&LiveObject], orphans: &[&LiveObject]) {
    for claim in unused_claims {
        compose
            .host()
            .note(format!("note: no service uses the volume {} any longer. Its files are kept", claim.name()));
    }
    if !orphans.is_empty() {
        let names: Vec<&str> = orphans.iter().map(|workload| workload.name()).collect();
        compose.host().note(format!(
            "Warning: the project also has {}, which these files do not define: `steer compose up --remove-orphans` \
             removes such services",
            names.join(", ")
        ));
    }
}
