//! The pull secret of a project, with the accounts of `--with-registry-auth`.

use super::object::named;
use super::{Object, Options, names};
use crate::model::Project;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use steersman_domain::{DockerConfig, Map, ObjectName, Secret};

/// The key of the accounts in the Secret.
pub const PULL_SECRET_KEY: &str = ".dockerconfigjson";

/// Returns the name of the pull secret of a project. Several projects may share a namespace.
#[must_use]
pub fn pull_secret_name(project: &str) -> String {
    format!("{}-registry-auth", names::namespace_of(project))
}

/// Returns the Secret, if the project has accounts.
pub(super) fn object(project: &Project, options: &Options) -> Option<Object> {
    let accounts = STANDARD.encode(options.registry_auth.as_ref()?);
    let secret = Secret {
        metadata: named(&pull_secret_name(&project.name)),
        kind: "kubernetes.io/dockerconfigjson".into(),
        data: Map::from_iter([(PULL_SECRET_KEY, accounts.as_str().into())]),
        ..Secret::default()
    };
    Some(Object::new(&project.keys.place, &secret))
}

/// Returns the reference to the Secret, if it has an account for an image. The pods of other images stay as they are.
pub(super) fn reference(project: &Project, options: &Options, image: &str) -> Option<ObjectName> {
    let accounts = DockerConfig::parse(options.registry_auth.as_ref()?).ok()?;
    let has_account = !accounts.credentials(&image.parse().ok()?).is_empty();
    has_account.then(|| ObjectName { name: pull_secret_name(&project.name).into(), ..ObjectName::default() })
}
