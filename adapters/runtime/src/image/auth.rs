//! The accounts of the host, and the challenges of registries.

use super::manifest::printable;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use steersman_domain::ports::RegistryCredential;
use steersman_domain::{DEFAULT_REGISTRY, DockerConfig, ImageReference};
use tokio::io::AsyncWriteExt as _;

/// Timeout of a credential helper, which may wait for a prompt that is never shown.
const HELPER_TIMEOUT: Duration = Duration::from_secs(20);
/// The key under which `docker login` stores the account of `docker.io`.
const DEFAULT_REGISTRY_KEY: &str = "https://index.docker.io/v1/";

/// Returns the accounts that `docker login` has stored for an image.
pub(super) async fn host_credentials(file: &Path, image: &ImageReference) -> Result<Vec<RegistryCredential>, String> {
    let bytes = match tokio::fs::read(file).await {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        read => read.map_err(|error| error.to_string()),
    };
    let config = bytes.and_then(|bytes| DockerConfig::parse(&bytes));
    let config = config.map_err(|error| format!("{}: {error}", file.display()))?;
    let mut found = config.credentials(image);
    if let Some(helper) = config.helper(image) {
        let program = format!("docker-credential-{helper}");
        let called = tokio::time::timeout(HELPER_TIMEOUT, call_helper(&program, image.registry())).await;
        match called.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(credential) => drop(found.splice(..0, credential)),
            Err(error) if found.is_empty() => return Err(format!("{program}: {error}")),
            Err(_) => {}
        }
    }
    Ok(found)
}

async fn call_helper(program: &str, registry: &str) -> std::io::Result<Option<RegistryCredential>> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Response {
        username: String,
        secret: String,
    }
    let mut command = tokio::process::Command::new(program);
    command.arg("get").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    let mut child = command.spawn()?;
    if let Some(mut input) = child.stdin.take() {
        let key = if registry == DEFAULT_REGISTRY { DEFAULT_REGISTRY_KEY } else { registry };
        let _reported_by_its_exit = input.write_all(key.as_bytes()).await;
    }
    let output = child.wait_with_output().await?;
    if !output.status.success() {
        let message = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        let is_unknown = message.contains("credentials not found");
        return if is_unknown { Ok(None) } else { Err(std::io::Error::other(printable(&message))) };
    }
    let response: Response = serde_json::from_slice(&output.stdout)
        .map_err(|_| std::io::Error::other("the credential helper did not return valid credentials"))?;
    Ok(Some(RegistryCredential { username: response.username, password: response.secret }))
}

/// A value of `WWW-Authenticate`.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Challenge {
    Basic,
    /// With its parameters, by their lowercase names.
    Bearer(BTreeMap<String, String>),
}

impl Challenge {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (scheme, mut rest) = text.trim().split_once(' ').unwrap_or((text.trim(), ""));
        let mut parameters = BTreeMap::new();
        while let Some((name, after)) = rest.split_once('=') {
            // A quoted scope has commas.
            let (value, after) = match after.trim_start().strip_prefix('"') {
                Some(quoted) => quoted.split_once('"')?,
                None => after.split_once(',').unwrap_or((after, "")),
            };
            parameters.insert(name.trim_matches([',', ' ']).to_ascii_lowercase(), value.trim().to_owned());
            rest = after;
        }
        match scheme.to_ascii_lowercase().as_str() {
            "basic" => Some(Challenge::Basic),
            "bearer" => Some(Challenge::Bearer(parameters)),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn challenges_are_parsed() {
        let parsed =
            Challenge::parse(r#"bearer Realm="https://a.test/t?x=1", service=r,scope="repository:a:pull,push""#);
        let expected = [("realm", "https://a.test/t?x=1"), ("service", "r"), ("scope", "repository:a:pull,push")];
        assert_eq!(parsed, Some(Challenge::Bearer(expected.map(|(name, value)| (name.into(), value.into())).into())));
        assert_eq!(Challenge::parse("Basic"), Some(Challenge::Basic));
        assert_eq!((Challenge::parse("Negotiate"), Challenge::parse("Bearer realm=\"x")), (None, None));
    }
}
