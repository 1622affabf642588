//! The flags for certificates by ACME. Keys are in files, so that no list of processes shows them.

use anyhow::{Context as _, bail, ensure};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use steersman_gateway::acme::{self, AcmeSettings, Dns, DnsName, TsigKey};

/// The seconds for a record to reach all name servers, unless a flag sets them.
const DNS_WAIT: u64 = 60;

/// The flags of this module.
#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
pub(crate) struct AcmeFlags {
    /// Request missing Ingress and Gateway certificates from this ACME directory, and accept its terms of service. Use
    /// `letsencrypt` for Let's Encrypt
    #[arg(long, value_name = "URL", value_parser = directory)]
    acme_directory: Option<String>,
    /// Contact email for a new ACME account
    #[arg(long, value_name = "ADDRESS", requires = "acme_directory")]
    acme_email: Option<String>,
    /// External account binding (EAB) key ID, which links a new ACME account to your account with the CA
    #[arg(long, value_name = "ID")]
    acme_eab_key_id: Option<String>,
    /// File containing the base64url-encoded HMAC key for `--acme-eab-key-id`
    #[arg(long, value_name = "FILE")]
    acme_eab_key_file: Option<PathBuf>,
    /// Names to validate with DNS-01, each with the namespace that is allowed to request it, such as
    /// `*.example.com=shop`
    #[arg(long, value_name = "PAIRS", value_delimiter = ',')]
    acme_dns_names: Vec<DnsName>,
    /// Name server that accepts DNS-01 records as dynamic updates (RFC 2136)
    #[arg(long, value_name = "HOST:PORT", value_parser = host_and_port)]
    acme_dns_server: Option<String>,
    /// File containing the TSIG key for `--acme-dns-server`, in `tsig-keygen` format
    #[arg(long, value_name = "FILE")]
    acme_dns_key_file: Option<PathBuf>,
    /// Program that writes DNS-01 records. It is called with `present` or `cleanup`, the record name and the value
    #[arg(long, value_name = "FILE")]
    acme_dns_program: Option<PathBuf>,
    /// Seconds to wait for a new DNS-01 record to reach all name servers. Default: 60
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(0..=3600))]
    acme_dns_wait: Option<u64>,
}

fn directory(text: &str) -> Result<String, &'static str> {
    match text {
        "letsencrypt" => Ok("https://acme-v02.api.letsencrypt.org/directory".into()),
        url if url.starts_with("https://") => Ok(url.into()),
        _ => Err("use a URL that starts with https://, or `letsencrypt`"),
    }
}

fn host_and_port(text: &str) -> Result<String, &'static str> {
    match text.rsplit_once(':') {
        Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() => Ok(text.into()),
        _ => Err("must be HOST:PORT, such as ns1.example.com:53"),
    }
}

fn read(flag: &str, file: &Path) -> anyhow::Result<String> {
    std::fs::read_to_string(file).with_context(|| format!("cannot read {flag} {}", file.display()))
}

/// Returns the absolute path of a program.
fn executable(program: &Path) -> anyhow::Result<PathBuf> {
    let shown = program.display();
    let file = std::fs::metadata(program).with_context(|| format!("cannot find --acme-dns-program {shown}"))?;
    ensure!(file.is_file() && file.permissions().mode() & 0o111 != 0, "--acme-dns-program {shown} is not executable");
    Ok(std::path::absolute(program)?)
}

impl AcmeFlags {
    /// Returns the settings that the flags stand for, if they name an authority.
    ///
    /// # Errors
    /// When they contradict each other, or one of their files cannot be used.
    pub(crate) fn settings(&self) -> anyhow::Result<Option<AcmeSettings>> {
        let Some(directory) = &self.acme_directory else {
            // A settings file with only the contact has always been accepted.
            let only_contact = AcmeFlags { acme_email: self.acme_email.clone(), ..AcmeFlags::default() };
            ensure!(*self == only_contact, "the --acme-eab-… and --acme-dns-… flags require --acme-directory");
            return Ok(None);
        };
        let mut settings = AcmeSettings::new(directory).email(self.acme_email.clone());
        match (&self.acme_eab_key_id, &self.acme_eab_key_file) {
            (Some(id), Some(file)) => {
                settings = acme::with_external_account(settings, id, &read("--acme-eab-key-file", file)?)
                    .with_context(|| format!("invalid --acme-eab-key-file {}", file.display()))?;
            }
            (None, None) => {}
            _ => bail!("--acme-eab-key-id and --acme-eab-key-file must be used together"),
        }
        if let Some(dns) = self.dns()? {
            settings = acme::with_dns(settings, dns);
        }
        Ok(Some(settings))
    }

    fn dns(&self) -> anyhow::Result<Option<Dns>> {
        let names = self.acme_dns_names.clone();
        let wait = Duration::from_secs(self.acme_dns_wait.unwrap_or(DNS_WAIT));
        let dns = match (&self.acme_dns_server, &self.acme_dns_key_file, &self.acme_dns_program) {
            (None, None, None) if names.is_empty() && self.acme_dns_wait.is_none() => return Ok(None),
            (Some(server), Some(file), None) => {
                let key = read("--acme-dns-key-file", file)?.parse::<TsigKey>();
                let key = key.with_context(|| format!("invalid --acme-dns-key-file {}", file.display()))?;
                Dns::by_updates(server.clone(), key, names, wait)
            }
            (None, None, Some(program)) => Dns::by_program(executable(program)?, names, wait),
            _ => bail!("DNS-01 needs either --acme-dns-server with --acme-dns-key-file, or --acme-dns-program"),
        };
        ensure!(!self.acme_dns_names.is_empty(), "DNS-01 needs --acme-dns-names, such as '*.example.com=shop'");
        Ok(Some(dns))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        flags: AcmeFlags,
    }

    fn settings(line: &str) -> anyhow::Result<Option<AcmeSettings>> {
        let flags = line.split(' ').map(|flag| format!("--acme-{flag}"));
        Line::try_parse_from(["steer".to_owned()].into_iter().chain(flags))?.flags.settings()
    }

    #[test]
    fn incomplete_flags_and_unusable_files_are_refused_without_showing_a_key() {
        let dir = tempfile::tempdir().expect("a folder");
        let file = dir.path().join("key");
        std::fs::write(&file, "open sesame").expect("written");
        let file = file.display();
        let error = settings("dns-wait=5").expect_err("no directory");
        assert!(error.to_string().contains("require --acme-directory"), "{error}");
        for (flags, expected) in [
            ("eab-key-id=a".to_owned(), "must be used together"),
            (format!("eab-key-id=a eab-key-file={file}"), "encoded as base64url"),
            ("dns-names=a.test".to_owned(), "must be NAME=NAMESPACE"),
            ("dns-names=a.test=shop".to_owned(), "DNS-01 needs either"),
            ("dns-server=ns.test".to_owned(), "must be HOST:PORT"),
            ("dns-server=ns.test:53 dns-program=/bin/sh".to_owned(), "DNS-01 needs either"),
            (format!("dns-server=ns.test:53 dns-key-file={file}"), "in tsig-keygen format"),
            (format!("dns-server=ns.test:53 dns-key-file={file}.absent"), "cannot read --acme-dns-key-file"),
            (format!("dns-program={file}"), "is not executable"),
            ("dns-program=/bin/sh".to_owned(), "needs --acme-dns-names"),
        ] {
            let error = format!("{:#}", settings(&format!("directory=letsencrypt {flags}")).expect_err(&flags));
            assert!(error.contains(expected) && !error.contains("sesame"), "{flags}: {error}");
        }
    }

    #[test]
    fn each_name_is_given_to_its_namespace() {
        let line = "directory=letsencrypt dns-program=/bin/sh dns-names=*.a.test=shop,*.b.test=bank";
        let settings = settings(line).expect("valid").expect("it has a directory");
        assert!(acme::allows_wildcard(&settings, "bank", "*.b.test"));
        assert!(!acme::allows_wildcard(&settings, "bank", "*.a.test"));
    }
}
