//! The flags for OIDC providers and for the tokens of service accounts, as kube-apiserver has them.

use crate::server::admission_file::document;
use anyhow::{Context as _, bail, ensure};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use steersman::http::Authentication;
use steersman_cli::host::read_text;

/// The flags of this module.
#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
pub(crate) struct AuthenticationFlags {
    /// AuthenticationConfiguration file that lists OIDC providers, in the same format as for kube-apiserver
    #[arg(long, value_name = "FILE")]
    authentication_config: Option<PathBuf>,
    /// URL of an OIDC provider to accept ID tokens from
    #[arg(long, value_name = "URL")]
    oidc_issuer_url: Option<String>,
    /// Audience that ID tokens must be issued for
    #[arg(long, value_name = "ID")]
    oidc_client_id: Option<String>,
    /// CA certificates for verifying the provider. Default: the system's CAs
    #[arg(long, value_name = "FILE")]
    oidc_ca_file: Option<PathBuf>,
    /// Claim to use as the username. Default: `sub`
    #[arg(long, value_name = "CLAIM")]
    oidc_username_claim: Option<String>,
    /// Prefix to add to usernames, or `-` for none. Default: the provider's URL followed by `#`, unless the username
    /// claim is `email`
    #[arg(long, value_name = "TEXT")]
    oidc_username_prefix: Option<String>,
    /// Claim to use as the user's groups
    #[arg(long, value_name = "CLAIM")]
    oidc_groups_claim: Option<String>,
    /// Prefix to add to group names. Without a prefix, the provider can put users in `system:masters`
    #[arg(long, value_name = "TEXT")]
    oidc_groups_prefix: Option<String>,
    /// Claims that tokens must contain, each as CLAIM=VALUE
    #[arg(long, value_name = "PAIRS", value_delimiter = ',')]
    oidc_required_claim: Vec<String>,
    /// Signing algorithms to accept from the provider. Default: RS256
    #[arg(long, value_name = "NAMES", value_delimiter = ',')]
    oidc_signing_algs: Vec<String>,
    /// Issuer for service account tokens, followed by any previous issuers. Default:
    /// `https://kubernetes.default.svc.cluster.local`
    #[arg(long, value_name = "URLS", value_delimiter = ',')]
    service_account_issuer: Vec<String>,
    /// URL that the discovery document gives for the service account public keys. Default: a URL on this server
    #[arg(long, value_name = "URL")]
    service_account_jwks_uri: Option<String>,
    /// Private key (RSA or P-256) for signing service account tokens. Default: a key derived from the CA key
    #[arg(long, value_name = "FILE")]
    service_account_signing_key_file: Option<PathBuf>,
    /// Additional keys to accept service account tokens from, such as previous signing keys and the next one
    #[arg(long, value_name = "FILES", value_delimiter = ',')]
    service_account_key_file: Vec<PathBuf>,
}

impl AuthenticationFlags {
    /// Returns the settings that the flags stand for.
    ///
    /// # Errors
    /// When they contradict each other, or one of their files cannot be used.
    pub(crate) fn settings(&self) -> anyhow::Result<Authentication> {
        let mut settings = self.providers()?;
        for issuer in &self.service_account_issuer {
            settings = settings.issuer(issuer).context("invalid --service-account-issuer")?;
        }
        if let Some(url) = &self.service_account_jwks_uri {
            settings = settings.keys_url(url).context("invalid --service-account-jwks-uri")?;
        }
        let unusable = |file: &Path| format!("cannot use the key file {}", file.display());
        if let Some(file) = &self.service_account_signing_key_file {
            settings = settings.signing_key(&read_text(file)?).with_context(|| unusable(file))?;
        }
        for file in &self.service_account_key_file {
            settings = settings.verifying_keys(&read_text(file)?).with_context(|| unusable(file))?;
        }
        Ok(settings)
    }

    fn providers(&self) -> anyhow::Result<Authentication> {
        let settings = Authentication::default();
        match (&self.authentication_config, self.configuration()?) {
            (None, None) => Ok(settings),
            (Some(_), Some(_)) => bail!("--authentication-config replaces the --oidc flags: use one or the other"),
            (Some(file), None) => document(file)
                .and_then(|configuration| Ok(settings.providers(&configuration, &[])?))
                .with_context(|| format!("cannot use the authentication configuration {}", file.display())),
            (None, Some(configuration)) => {
                let given: Vec<&str> = self.oidc_signing_algs.iter().map(String::as_str).collect();
                let algorithms = if given.is_empty() { &["RS256"] } else { given.as_slice() };
                settings.providers(&configuration, algorithms).context("invalid --oidc flags")
            }
        }
    }

    /// Returns the `AuthenticationConfiguration` of the `--oidc` flags, if there are any.
    fn configuration(&self) -> anyhow::Result<Option<Value>> {
        let (Some(url), Some(client)) = (&self.oidc_issuer_url, &self.oidc_client_id) else {
            let names = [&self.oidc_username_claim, &self.oidc_username_prefix, &self.oidc_groups_claim];
            let texts =
                names.into_iter().chain([&self.oidc_groups_prefix, &self.oidc_issuer_url, &self.oidc_client_id]);
            let mut given = texts.flatten().chain(&self.oidc_required_claim).chain(&self.oidc_signing_algs);
            let is_unset = given.next().is_none() && self.oidc_ca_file.is_none();
            ensure!(is_unset, "the --oidc flags need both --oidc-issuer-url and --oidc-client-id");
            return Ok(None);
        };
        let claim = self.oidc_username_claim.as_deref().unwrap_or("sub");
        let prefix = match self.oidc_username_prefix.as_deref().unwrap_or_default() {
            "" if claim != "email" => format!("{url}#"),
            "-" => String::new(),
            prefix => prefix.to_owned(),
        };
        let mut mappings = json!({"username": {"claim": claim, "prefix": prefix}});
        if let Some(claim) = &self.oidc_groups_claim {
            mappings["groups"] =
                json!({"claim": claim, "prefix": self.oidc_groups_prefix.as_deref().unwrap_or_default()});
        }
        let mut rules = Vec::new();
        for pair in &self.oidc_required_claim {
            let (claim, value) = pair.split_once('=').context("write --oidc-required-claim as CLAIM=VALUE")?;
            rules.push(json!({"claim": claim.trim(), "requiredValue": value.trim()}));
        }
        let authority = self.oidc_ca_file.as_deref().map(read_text).transpose()?.unwrap_or_default();
        let issuer = json!({"url": url, "audiences": [client], "certificateAuthority": authority});
        Ok(Some(json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthenticationConfiguration",
            "jwt": [{"issuer": issuer, "claimMappings": mappings, "claimValidationRules": rules}]})))
    }
}

/// The flags as a command line of their own.
#[derive(Debug, clap::Parser)]
#[command(no_binary_name = true, disable_help_flag = true, args_override_self = true)]
pub(crate) struct AuthenticationLine {
    #[command(flatten)]
    pub(crate) flags: AuthenticationFlags,
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser as _;

    const PROVIDER: &str = "--oidc-issuer-url=https://id.example --oidc-client-id=c";

    fn flags(line: &str) -> AuthenticationFlags {
        AuthenticationLine::parse_from(line.split_whitespace()).flags
    }

    #[test]
    fn user_names_get_the_prefix_that_kubernetes_gives_them() {
        for (more, prefix) in [
            ("", "https://id.example#"),
            ("--oidc-username-claim=email", ""),
            ("--oidc-username-prefix=-", ""),
            ("--oidc-username-claim=email --oidc-username-prefix=id:", "id:"),
        ] {
            let configuration = flags(&format!("{PROVIDER} {more}")).configuration().unwrap().unwrap();
            assert_eq!(configuration["jwt"][0]["claimMappings"]["username"]["prefix"], prefix, "{more}");
        }
    }

    #[test]
    fn flags_that_cannot_work_are_refused() {
        for (line, message) in [
            ("--oidc-groups-claim=groups", "need both"),
            ("--oidc-issuer-url=https://id.example", "need both"),
            ("~ --authentication-config=a.yaml", "one or the other"),
            ("~ --oidc-required-claim=hd", "CLAIM=VALUE"),
            ("~ --oidc-signing-algs=HS256", "unsupported algorithm \"HS256\""),
            ("~ --oidc-ca-file=Cargo.toml", "must contain PEM-encoded certificates"),
            ("--authentication-config=missing.yaml", "cannot read missing.yaml"),
            (
                "--service-account-signing-key-file=Cargo.toml",
                "Cargo.toml: expected an unencrypted PEM-encoded private key",
            ),
            ("--service-account-key-file=Cargo.toml", "keys or certificates"),
            ("--service-account-jwks-uri=keys", "https://"),
        ] {
            let error = format!("{:#}", flags(&line.replace('~', PROVIDER)).settings().unwrap_err());
            assert!(error.contains(message), "{line}: {error}");
        }
    }
}
