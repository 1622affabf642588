//! Tokens in the volumes of a pod: those that a projected volume requests, and the credentials for
//! the API that a pod gets without a request. Pure.
//!
//! The spec of a pod with containers shows the latter as a projected volume. The agent provides its own
//! files in place of that, which are ready sooner and do not keep a pod without a token from starting.

use super::error::ConfigError;
use super::files::{confined_path, mode_bits};
use crate::pod::roles::all_containers;
use crate::service_account::{DEFAULT_LIFETIME, Token, TokenRequest};
use serde::Deserialize;
use serde_json::json;
use std::path::{Path, PathBuf};
use std::time::Duration;
use steersman_domain::ports::{CREDENTIALS_KUBECONFIG, CREDENTIALS_VOLUME, Mount, VolumeContent, VolumeOptions};
use steersman_domain::{Pod, ServiceAccount, Str, Volume};

pub(super) const PROJECTION: &str = "serviceAccountToken";
/// The directory in which clients look for the credentials.
pub const CREDENTIALS_PATH: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// The volume that admission adds for them.
pub const TOKEN_VOLUME: &str = "kube-api-access-token";
/// The name of the token in that directory.
pub const TOKEN_FILE: &str = "token";
/// The same directory on hosts where `/var/run` is a link.
const RESOLVED_PATH: &str = "/run/secrets/kubernetes.io/serviceaccount";

/// Returns whether a pod wants credentials, or `None` if its service account decides.
pub fn pod_automounts(pod: &Pod) -> Option<bool> {
    pod.spec.automount_service_account_token.get().copied()
}

/// Returns whether the pods of a service account get credentials by default.
pub fn account_automounts(account: &ServiceAccount) -> bool {
    account.automount_service_account_token.get() != Some(&false)
}

/// Returns the files with which a program in a pod reaches the API at a host and port. Without a
/// token there is only the name of the namespace.
pub fn credential_files(pod: &Pod, token: Option<&Token>, host: &str, port: u16) -> VolumeContent {
    let namespace = pod.metadata.namespace.as_str();
    let file = |name: &str, text: &str| (PathBuf::from(name), text.as_bytes().to_vec(), mode_bits(None));
    let server = if host.contains(':') { format!("https://[{host}]:{port}") } else { format!("https://{host}:{port}") };
    // Clients resolve the paths relative to the kubeconfig.
    let kubeconfig = json!({"apiVersion": "v1", "kind": "Config", "current-context": "pod",
        "clusters": [{"name": "pod", "cluster": {"server": server, "certificate-authority": "ca.crt"}}],
        "users": [{"name": "pod", "user": {"tokenFile": TOKEN_FILE}}],
        "contexts": [{"name": "pod", "context": {"cluster": "pod", "user": "pod", "namespace": namespace}}]});
    let mut files = vec![file("namespace", namespace)];
    if let Some(token) = token {
        let kubeconfig = file(CREDENTIALS_KUBECONFIG, &kubeconfig.to_string());
        files.extend([file(TOKEN_FILE, &token.text), file("ca.crt", &token.authority), kubeconfig]);
    }
    let options = token_options(pod, token.iter().map(|_| TOKEN_FILE.into()).collect());
    // On disk, beside the key of the node: a tmpfs for each pod would slow down every later start.
    VolumeContent::Files { files, secret: false, options }
}

/// Returns the mount of the credentials, unless one of a container's own mounts takes its place or
/// prevents the creation of its directory.
pub fn credential_mount(own: &[Mount]) -> Option<Mount> {
    let conflicts = |mount: &Mount| {
        [CREDENTIALS_PATH, RESOLVED_PATH]
            .map(Path::new)
            .iter()
            .any(|path| mount.path.starts_with(path) || mount.read_only && path.starts_with(&mount.path))
    };
    let volume = Str::new_static(CREDENTIALS_VOLUME);
    let mount = Mount { volume, path: CREDENTIALS_PATH.into(), sub_path: PathBuf::new(), read_only: true };
    (!own.iter().any(conflicts)).then_some(mount)
}

/// A token that a projected volume requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenFile {
    /// The token to request.
    pub request: TokenRequest,
    /// Path in the volume.
    pub path: PathBuf,
    /// Mode of the file.
    pub mode: u32,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Projection {
    audience: Str,
    expiration_seconds: Option<u64>,
    path: Str,
}

/// Returns the tokens of a volume, which [`volume_content`](super::volume_content) leaves out.
pub fn token_files(pod: &Pod, volume: &Volume) -> Result<Vec<TokenFile>, ConfigError> {
    let Some(projected) = &volume.projected else { return Ok(Vec::new()) };
    let file = |json: &str| {
        let Projection { audience, expiration_seconds, path } =
            serde_json::from_str(json).map_err(|error| ConfigError(format!("invalid {PROJECTION}: {error}")))?;
        let mut request = TokenRequest::for_pod(pod, expiration_seconds.map_or(DEFAULT_LIFETIME, Duration::from_secs));
        request.audiences.extend(Some(audience).filter(|audience| !audience.is_empty()));
        Ok(TokenFile { request, path: confined_path(&path)?, mode: mode_bits(projected.default_mode) })
    };
    projected.sources.iter().filter_map(|source| source.extra.get(PROJECTION)).map(file).collect()
}

/// Returns the options of a volume with these tokens. As with a kubelet, they belong to the user of
/// the containers if all have the same.
pub fn token_options(pod: &Pod, tokens: Vec<PathBuf>) -> VolumeOptions {
    let of_pod = pod.spec.security_context.as_ref().and_then(|context| context.run_as_user);
    let mut users = all_containers(pod)
        .map(|(_, container)| container.security_context.as_ref().and_then(|context| context.run_as_user).or(of_pod));
    let first = users.next().flatten();
    let mut options = VolumeOptions::default();
    options.user = first.filter(|_| users.all(|user| user == first)).and_then(|user| u32::try_from(user).ok());
    options.private_files = tokens;
    options
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_credentials_volume_belongs_to_the_user_of_the_pod() {
        let spec = json!({"securityContext": {"runAsUser": 7}, "containers": [{}]});
        let pod: Pod = serde_json::from_value(json!({"spec": spec})).unwrap();
        let VolumeContent::Files { options, .. } = credential_files(&pod, None, "192.0.2.1", 6443) else {
            panic!("credentials are files");
        };
        assert_eq!(options.user, Some(7));
        assert!(options.private_files.is_empty(), "without a token, nothing is private");
    }

    #[test]
    fn tokens_belong_to_the_user_of_all_containers() {
        let user = |of_pod: Option<u32>, of_init: Option<u32>| {
            let spec = json!({"securityContext": {"runAsUser": of_pod}, "containers": [{}],
                "initContainers": [{"securityContext": {"runAsUser": of_init}}]});
            token_options(&serde_json::from_value(json!({"spec": spec})).unwrap(), Vec::new()).user
        };
        assert_eq!([user(Some(7), None), user(Some(7), Some(7))], [Some(7); 2]);
        assert_eq!([user(None, None), user(None, Some(7)), user(Some(7), Some(0))], [None; 3]);
    }

    #[test]
    fn the_mounts_of_a_container_take_precedence() {
        for (path, read_only, is_mounted) in [
            ("/data", true, true),
            ("/var/run", false, true),
            ("/var/run/secrets/tokens", true, true),
            ("/run", true, false),
            (CREDENTIALS_PATH, false, false),
            ("/var/run/secrets/kubernetes.io/serviceaccount/token", true, false),
        ] {
            let own = Mount { volume: "v".into(), path: path.into(), sub_path: PathBuf::new(), read_only };
            assert_eq!(credential_mount(&[own]).is_some(), is_mounted, "{path}");
        }
    }
}
