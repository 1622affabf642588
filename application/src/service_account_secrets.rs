//! The Secrets that a service account allows its pods to use.

use steersman_domain::{Container, IMAGE_PULL_SECRETS, Kind, ObjectName, Pod, ServiceAccount, Str};

/// The annotation with which an account limits its pods to the Secrets that it lists.
const ENFORCE: &str = "kubernetes.io/enforce-mountable-secrets";

/// A Secret that a pod uses although its account does not list it.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("service account {account} has {ENFORCE} and does not list the Secret {secret}: add it to `{list}` there")]
pub struct UnlistedSecret {
    account: Str,
    secret: Str,
    list: &'static str,
}

/// The part of a pod to check.
#[derive(Clone, Copy, Debug)]
pub enum Checked {
    /// The Secret volumes, variables and pull Secrets of a new pod.
    NewPod,
    /// The variables of the debug containers. The rest of the pod may be older than the account's list.
    EphemeralContainers,
}

/// Checks a pod's Secrets, as Kubernetes' ServiceAccount admission does.
///
/// # Errors
/// With the first Secret that the account does not allow.
pub fn check(pod: &Pod, checked: Checked, account: &ServiceAccount) -> Result<(), UnlistedSecret> {
    let value = account.metadata.annotations.get(ENFORCE).map_or("", Str::as_str);
    // These are the spellings that Go parses as true.
    if !matches!(value, "true" | "True" | "TRUE" | "t" | "T" | "1") {
        return Ok(());
    }
    let spec = &pod.spec;
    let mut used = Vec::new();
    let mut pull_secrets = Vec::new();
    match checked {
        Checked::NewPod => {
            used.extend(spec.init_containers.iter().chain(&spec.containers).flat_map(|it| secrets_of(it)));
            used.extend(spec.volumes.iter().filter_map(|volume| Some(volume.secret.as_ref()?.secret_name.clone())));
            pull_secrets = spec.image_pull_secrets();
        }
        Checked::EphemeralContainers => used.extend(spec.ephemeral_containers().iter().flat_map(|it| secrets_of(it))),
    }
    let mountable: Vec<ObjectName> =
        account.extra.get("secrets").and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default();
    for (list, listed, secrets) in [
        ("secrets", mountable.as_slice(), used),
        (IMAGE_PULL_SECRETS, account.image_pull_secrets.as_slice(), pull_secrets),
    ] {
        if let Some(secret) = secrets.into_iter().find(|secret| listed.iter().all(|it| it.name != *secret)) {
            return Err(UnlistedSecret { account: account.metadata.name.clone(), secret, list });
        }
    }
    Ok(())
}

/// Returns the Secrets from which a container gets variables.
fn secrets_of(container: &Container) -> Vec<Str> {
    container.env_references("").into_iter().filter(|key| key.kind == Kind::Secret).map(|key| key.name).collect()
}
