//! `--with-registry-auth`: the accounts of this machine, as the pull secret of a project.

use super::Compose;
use crate::client::{Api, ApiRequest, encode};
use crate::out;
use anyhow::{Context as _, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use steersman_compose::{PROJECT_LABEL, PULL_SECRET_KEY, project_label, pull_secret_name};
use steersman_domain::ports::RegistryCredential;
use steersman_domain::{DEFAULT_REGISTRY, DockerConfig, ImageReference, Secret};

/// The key under which `docker login` stores the account of `docker.io`.
const DEFAULT_REGISTRY_KEY: &str = "https://index.docker.io/v1/";

/// The content of a pull secret.
#[derive(Default, Serialize)]
struct Accounts {
    auths: BTreeMap<String, Account>,
}

#[derive(PartialEq, Eq, Serialize)]
struct Account {
    username: String,
    password: String,
}

/// Returns the files with the accounts of Docker and podman. The first one that has an account counts.
fn account_files() -> Vec<PathBuf> {
    let variable = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let in_home = |directory: &str| Some(std::env::home_dir()?.join(directory));
    let of_podman = |directory: PathBuf| directory.join("containers/auth.json");
    let files = [
        variable("REGISTRY_AUTH_FILE"),
        variable("DOCKER_CONFIG").or_else(|| in_home(".docker")).map(|directory| directory.join("config.json")),
        variable("XDG_RUNTIME_DIR").map(of_podman),
        variable("XDG_CONFIG_HOME").or_else(|| in_home(".config")).map(of_podman),
        // podman uses this one in a session without XDG_RUNTIME_DIR, such as that of a pipeline.
        Some(format!("/run/containers/{}/auth.json", rustix::process::getuid().as_raw()).into()),
    ];
    files.into_iter().flatten().filter(|file| file.exists()).collect()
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
    let run = || -> io::Result<_> {
        let mut child = Command::new(&program).arg("get").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        if let Some(mut input) = child.stdin.take() {
            let key = if registry == DEFAULT_REGISTRY { DEFAULT_REGISTRY_KEY } else { registry };
            let _reported_by_its_exit = input.write_all(key.as_bytes());
        }
        child.wait_with_output()
    };
    let output = run().with_context(|| format!("cannot run {program}"))?;
    if !output.status.success() {
        let message = String::from_utf8_lossy(&output.stdout);
        ensure!(message.contains("credentials not found"), "{program} has failed for {registry}: {}", message.trim());
        return Ok(None);
    }
    // The error of the parser could quote the password.
    let response = serde_json::from_slice::<Response>(&output.stdout).ok();
    let Response { username, secret } =
        response.with_context(|| format!("the output of {program} is not an account"))?;
    Ok((!secret.is_empty()).then_some(RegistryCredential { username, password: secret }))
}

impl Compose {
    /// Gives the project the accounts that this machine has for the registries of its images.
    pub(crate) fn add_registry_auth(&mut self) -> anyhow::Result<()> {
        let mut configs = Vec::new();
        for file in account_files() {
            let read = std::fs::read(&file).map_err(|error| error.to_string());
            let config = read.and_then(|bytes| DockerConfig::parse(&bytes)).map_err(anyhow::Error::msg);
            configs.push(config.with_context(|| format!("--with-registry-auth: cannot read {}", file.display()))?);
        }
        let written = self.project.services.values().filter_map(|service| service.image.as_ref());
        let images: BTreeSet<ImageReference> = written.filter_map(|image| image.parse().ok()).collect();
        let mut accounts = Accounts::default();
        for image in &images {
            let found = account_for(image, &configs).context("--with-registry-auth")?;
            let Some(RegistryCredential { username, password }) = found else { continue };
            let account = Account { username, password };
            // podman can have an account for each repository of a registry.
            let is_second = accounts.auths.get(image.registry()).is_some_and(|first| *first != account);
            accounts.auths.insert(if is_second { image.location() } else { image.registry().to_owned() }, account);
        }
        if accounts.auths.is_empty() {
            out::eprintln(
                "Warning: --with-registry-auth finds no account for the images of the project: run `docker login REGISTRY`",
            );
            return Ok(());
        }
        self.options.registry_auth = Some(serde_json::to_vec(&accounts)?);
        self.translate()
    }

    /// Keeps the accounts of an earlier apply, unless this one has its own. The next pod would otherwise lack its image.
    pub(crate) async fn keep_registry_auth(&mut self, api: &Api) -> anyhow::Result<()> {
        if self.options.registry_auth.is_some() {
            return Ok(());
        }
        let mut path = "/api/v1/namespaces/".to_owned();
        encode(&self.translation.namespace, &mut path);
        let path = format!("{path}/secrets/{}", pull_secret_name(&self.project.name));
        let Some(found) = api.find(ApiRequest::get(path)).await? else { return Ok(()) };
        let secret: Secret = serde_json::from_str(&found.to_string())?;
        if secret.metadata.labels.get(PROJECT_LABEL).is_some_and(|label| *label == project_label(&self.project.name)) {
            let accounts = secret.data.get(PULL_SECRET_KEY);
            self.options.registry_auth = accounts.and_then(|text| BASE64_STANDARD.decode(text.as_str()).ok());
        }
        Ok(())
    }
}
