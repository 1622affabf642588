//! The registry credentials that `docker login` and `podman login` have stored, for `--with-registry-auth`.

use anyhow::{Context as _, ensure};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use steersman_domain::ports::RegistryCredential;
use steersman_domain::{DEFAULT_REGISTRY, DockerConfig, ImageReference};

/// The key under which `docker login` stores the account of `docker.io`.
const DEFAULT_REGISTRY_KEY: &str = "https://index.docker.io/v1/";

/// Returns the files with the accounts of Docker and podman. The first one that has an account counts.
fn account_files() -> Vec<PathBuf> {
    let files = [
        path_variable("REGISTRY_AUTH_FILE"),
        path_variable("DOCKER_CONFIG").or_else(|| in_home(".docker")).map(|directory| directory.join("config.json")),
        path_variable("XDG_RUNTIME_DIR").map(podman_file),
        path_variable("XDG_CONFIG_HOME").or_else(|| in_home(".config")).map(podman_file),
        // podman uses this one in a session without XDG_RUNTIME_DIR, such as that of a pipeline.
        Some(format!("/run/containers/{}/auth.json", rustix::process::getuid().as_raw()).into()),
    ];
    files.into_iter().flatten().filter(|file| file.exists()).collect()
}

/// Returns the path in an environment variable, unless it is empty.
fn path_variable(name: &str) -> Option<PathBuf> {
    std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from)
}

fn in_home(directory: &str) -> Option<PathBuf> {
    Some(std::env::home_dir()?.join(directory))
}

fn podman_file(directory: PathBuf) -> PathBuf {
    directory.join("containers/auth.json")
}

fn account_for(image: &ImageReference, configs: &[DockerConfig]) -> anyhow::Result<Option<RegistryCredential>> {
    for config in configs {
        let of_helper = config.helper(image).map(|helper| ask_helper(helper, image.registry())).transpose()?;
        if let Some(account) = of_helper.flatten().or_else(|| config.credentials(image).into_iter().next()) {
            return Ok(Some(account));
        }
    }
    Ok(None)
}

fn ask_helper(helper: &str, registry: &str) -> anyhow::Result<Option<RegistryCredential>> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Response {
        username: String,
        secret: String,
    }
    let program = format!("docker-credential-{helper}");
    let output = run_helper(&program, registry).with_context(|| format!("cannot run {program}"))?;
    if !output.status.success() {
        let message = String::from_utf8_lossy(&output.stdout);
        ensure!(message.contains("credentials not found"), "{program} failed for {registry}: {}", message.trim());
        return Ok(None);
    }
    // The error of the parser could quote the password.
    let response = serde_json::from_slice::<Response>(&output.stdout).ok();
    let Response { username, secret } =
        response.with_context(|| format!("the output of {program} is not valid credentials"))?;
    Ok((!secret.is_empty()).then_some(RegistryCredential { username, password: secret }))
}

/// Runs a credential helper's `get` command for a registry.
fn run_helper(program: &str, registry: &str) -> io::Result<std::process::Output> {
    let mut child = Command::new(program).arg("get").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    if let Some(mut input) = child.stdin.take() {
        let key = if registry == DEFAULT_REGISTRY { DEFAULT_REGISTRY_KEY } else { registry };
        let _reported_by_its_exit = input.write_all(key.as_bytes());
    }
    child.wait_with_output()
}

/// Returns the credentials for each image that has any.
pub(crate) fn for_images(
    images: &BTreeSet<ImageReference>,
) -> anyhow::Result<BTreeMap<ImageReference, RegistryCredential>> {
    let mut configs = Vec::new();
    for file in account_files() {
        let read = std::fs::read(&file).map_err(|error| error.to_string());
        let config = read.and_then(|bytes| DockerConfig::parse(&bytes)).map_err(anyhow::Error::msg);
        configs.push(config.with_context(|| format!("cannot read {}", file.display()))?);
    }
    let mut credentials = BTreeMap::new();
    for image in images {
        if let Some(found) = account_for(image, &configs)? {
            credentials.insert(image.clone(), found);
        }
    }
    Ok(credentials)
}
