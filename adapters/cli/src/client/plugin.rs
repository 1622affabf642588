//! Credential plugins: programs that a kubeconfig names, and that print a token or a certificate.

use super::kubeconfig::ResolvedConfig;
use anyhow::{Context as _, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use serde_json::{Value, json};
use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use steersman_domain::Time;

/// The field `exec` of a user.
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Plugin {
    api_version: String,
    command: String,
    args: Vec<String>,
    env: Vec<Variable>,
    install_hint: String,
    provide_cluster_info: bool,
    interactive_mode: String,
}

#[derive(Deserialize)]
struct Variable {
    name: String,
    value: String,
}

impl Plugin {
    /// Returns the settings that decide whose credentials the plugin prints.
    pub(super) fn identity(&self, dir: &Path) -> Value {
        let mut program = PathBuf::from(&self.command);
        if self.command.contains('/') {
            program = std::path::absolute(dir.join(&program)).unwrap_or(program);
        }
        let variables: Vec<_> = self.env.iter().map(|it| [&it.name, &it.value]).collect();
        json!([program.to_string_lossy(), self.args, variables])
    }

    /// Runs the plugin, and adds its credentials. `dir` is that of the kubeconfig.
    pub(super) fn add_to(&self, access: &mut ResolvedConfig, dir: &Path) -> anyhow::Result<()> {
        let name = &self.command;
        let is_interactive = self.interactive_mode != "Never" && std::io::stdin().is_terminal();
        ensure!(is_interactive || self.interactive_mode != "Always", "the credential plugin {name} needs a terminal");
        let mut info =
            json!({"apiVersion": self.api_version, "kind": "ExecCredential", "spec": {"interactive": is_interactive}});
        if self.provide_cluster_info {
            let authority = access.ca_certificate.as_ref().map(|pem| STANDARD.encode(pem));
            info["spec"]["cluster"] = json!({
                "server": access.server,
                "tls-server-name": access.tls_server_name,
                "insecure-skip-tls-verify": access.is_insecure,
                "certificate-authority-data": authority,
                "config": access.plugin_config,
            });
        }
        let mut command = Command::new(if name.contains('/') { dir.join(name) } else { name.into() });
        command.args(&self.args).envs(self.env.iter().map(|it| (&it.name, &it.value)));
        command.env("KUBERNETES_EXEC_INFO", info.to_string()).stderr(Stdio::inherit());
        let output = command.stdin(if is_interactive { Stdio::inherit() } else { Stdio::null() }).output();
        let output =
            output.with_context(|| format!("cannot start the credential plugin {name}. {}", self.install_hint))?;
        ensure!(output.status.success(), "the credential plugin {name} failed: {}", output.status);
        // The error of the parser could quote a secret.
        let credential: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let text = |field: &str| credential["status"][field].as_str().filter(|text| !text.is_empty());
        match (text("token"), text("clientCertificateData").zip(text("clientKeyData"))) {
            (None, None) => {
                bail!("the credential plugin {name} did not print an ExecCredential with a token or a certificate")
            }
            (token, pair) => {
                access.expiry = text("expirationTimestamp").and_then(|text| Time::parse(text).ok());
                access.token = token.map(str::to_owned);
                access.certificate = pair.map(|(certificate, _)| certificate.into()).or(access.certificate.take());
                access.key = pair.map(|(_, key)| key.into()).or(access.key.take());
            }
        }
        Ok(())
    }
}
