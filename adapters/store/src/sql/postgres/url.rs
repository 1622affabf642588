//! Turns a PostgreSQL URL into connection options.
//!
//! sqlx differs from libpq in ways that weaken a connection: it ignores `sslrootcert` with `sslmode=require`, and it logs
//! and then ignores the parameters that it does not know, including passwords and restrictions.

use super::super::SqlError;
use super::session::Location;
use sqlx::ConnectOptions as _;
use sqlx::postgres::{PgConnectOptions, PgSslMode};
use std::path::PathBuf;
use std::str::FromStr as _;

/// The names of the parameter for trusted certificate authorities.
const ROOT_CERTIFICATE: [&str; 3] = ["sslrootcert", "ssl-root-cert", "ssl-ca"];

/// The other parameters whose values are files.
const FILES: [&str; 4] = ["sslcert", "ssl-cert", "sslkey", "ssl-key"];

/// The remaining parameters that sqlx implements, apart from `options[NAME]`.
const SUPPORTED: [&str; 11] = [
    "application_name",
    "dbname",
    "host",
    "hostaddr",
    "options",
    "password",
    "port",
    "ssl-mode",
    "sslmode",
    "statement-cache-capacity",
    "user",
];

/// Why a URL cannot be used. No message contains a password.
#[derive(Debug, thiserror::Error)]
enum InvalidUrl {
    #[error(transparent)]
    Syntax(#[from] sqlx::Error),
    #[error("cannot read the {parameter} file {}: {source}", path.display())]
    File { parameter: String, path: PathBuf, source: std::io::Error },
    #[error(
        "the parameter {0} is not supported, and the connection would be less secure without it: remove it, and use \
         sslmode=verify-full to authenticate the database"
    )]
    Restriction(String),
    #[error("the parameter sslpassword is not supported: decrypt the sslkey file with `openssl pkey`, and remove it")]
    EncryptedKey,
    #[error("the user name or password contains a question mark: write it as %3F")]
    UnescapedCredentials,
}

/// Returns whether a libpq parameter is a security requirement, which would be dangerous to ignore.
fn is_restriction(name: &str, value: &str) -> bool {
    match name {
        "channel_binding" | "gssencmode" | "sslcertmode" => value == "require",
        "requiressl" => value == "1",
        "ssl_min_protocol_version" => value == "TLSv1.3",
        "require_auth" | "requirepeer" | "sslcrl" | "sslcrldir" => !value.is_empty(),
        // A misspelling such as `ssl_mode` or `ssl=true` must not result in a plain connection.
        "ssl" | "ssl_mode" | "sslMode" | "sslrootcrt" => !matches!(value, "false" | "0" | "disable"),
        _ => false,
    }
}

fn check_readable(parameter: &str, path: &str) -> Result<(), InvalidUrl> {
    let error = |source| InvalidUrl::File { parameter: parameter.to_owned(), path: path.into(), source };
    std::fs::File::open(path).map(drop).map_err(error)
}

/// `default_root` is the value of `PGSSLROOTCERT`, which sqlx reads too.
fn options(url: &str, default_root: Option<String>) -> Result<PgConnectOptions, InvalidUrl> {
    let (address, query) = url.split_once('?').unwrap_or((url, ""));
    // The rest of such a password would be logged as the name of an unsupported parameter.
    if form_urlencoded::parse(query.as_bytes()).any(|(name, _)| name.contains('@')) {
        return Err(InvalidUrl::UnescapedCredentials);
    }
    let mut supported = form_urlencoded::Serializer::new(String::new());
    let mut root = default_root;
    for (name, value) in form_urlencoded::parse(query.as_bytes()) {
        if ROOT_CERTIFICATE.contains(&&*name) {
            root = Some(value.into_owned());
        } else if FILES.contains(&&*name) {
            check_readable(&name, &value)?;
            supported.append_pair(&name, &value);
        } else if SUPPORTED.contains(&&*name) || name.starts_with("options[") {
            supported.append_pair(&name, &value);
        } else if name == "sslpassword" {
            return Err(InvalidUrl::EncryptedKey);
        } else if is_restriction(&name, &value) {
            return Err(InvalidUrl::Restriction(name.into_owned()));
        } else {
            tracing::warn!(parameter = %name, "ignoring an unsupported parameter of the PostgreSQL URL");
        }
    }
    let options = PgConnectOptions::from_str(&format!("{address}?{}", supported.finish()))?;
    match root.as_deref() {
        None | Some("") => Ok(options),
        // Anyone can get a certificate from a public authority, so only the hostname identifies the database. An empty
        // list replaces `PGSSLROOTCERT`, and leaves the authorities that are built in.
        Some("system") => Ok(options.ssl_root_cert_from_pem(Vec::new()).ssl_mode(PgSslMode::VerifyFull)),
        Some(root) => {
            let options = if root.trim_start().starts_with("-----BEGIN") {
                options.ssl_root_cert_from_pem(root.into())
            } else {
                check_readable("sslrootcert", root)?;
                options.ssl_root_cert(root)
            };
            Ok(match options.get_ssl_mode() {
                PgSslMode::Require => options.ssl_mode(PgSslMode::VerifyCa),
                _ => options,
            })
        }
    }
}

/// Parses a URL, and returns the options along with a description that has no credentials.
pub(super) fn parse_url(url: &str) -> Result<(PgConnectOptions, Location), SqlError> {
    let options = options(url, std::env::var("PGSSLROOTCERT").ok())
        .map_err(|error| SqlError::Unavailable { place: "postgres://…".into(), what: error.to_string() })?;
    let database = options.get_database().unwrap_or_else(|| options.get_username());
    let location = Location(match options.get_socket() {
        Some(socket) => format!("postgres://{}/{database}", socket.display()),
        None => format!("postgres://{}:{}/{database}", options.get_host(), options.get_port()),
    });
    Ok((options.disable_statement_logging().application_name("steersman"), location))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(query: &str, default_root: Option<&str>) -> Result<PgConnectOptions, InvalidUrl> {
        options(&format!("postgres://app:secret@db/shop?{query}"), default_root.map(str::to_owned))
    }

    #[test]
    fn a_root_certificate_is_verified_as_in_libpq() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let file = file.path().to_str().unwrap();
        for (query, default_root, mode) in [
            (format!("sslmode=require&sslrootcert={file}"), None, "VerifyCa"),
            (format!("ssl-ca={file}&ssl-mode=require"), None, "VerifyCa"),
            ("sslmode=require".into(), Some(file), "VerifyCa"),
            (format!("sslmode=verify-full&sslrootcert={file}"), Some("/missing"), "VerifyFull"),
            ("sslrootcert=system".into(), None, "VerifyFull"),
            ("sslmode=require".into(), Some("system"), "VerifyFull"),
            ("sslmode=require".into(), None, "Require"),
        ] {
            assert_eq!(format!("{:?}", parsed(&query, default_root).unwrap().get_ssl_mode()), mode, "{query}");
        }
    }

    #[test]
    fn what_cannot_be_enforced_is_refused_without_showing_passwords() {
        for (query, cause) in [
            ("sslrootcert=/missing/ca.crt", "sslrootcert file /missing/ca.crt"),
            ("sslkey=/missing/client.key", "sslkey file /missing/client.key"),
            ("sslpassword=secret", "openssl pkey"),
            ("channel_binding=require", "channel_binding is not supported"),
            ("sslcrl=/revoked.pem", "sslcrl is not supported"),
            ("ssl=true", "sslmode=verify-full"),
        ] {
            let error = parsed(query, None).unwrap_err().to_string();
            assert!(error.contains(cause) && !error.contains("secret"), "{query}: {error}");
        }
    }

    #[test]
    fn supported_parameters_arrive_unchanged_and_harmless_ones_are_dropped() {
        let options =
            parsed("options[search_path]=a&connect_timeout=5&user=o%26b&channel_binding=prefer", None).unwrap();
        assert_eq!((options.get_options(), options.get_username()), (Some("-c search_path=a"), "o&b"));
    }

    #[test]
    fn a_question_mark_in_a_password_is_not_taken_for_the_start_of_the_parameters() {
        for url in ["postgres://app:12?secret@db/shop", "postgres://app:a?b&secret@db/shop?sslmode=require"] {
            assert!(matches!(options(url, None), Err(InvalidUrl::UnescapedCredentials)), "{url}");
        }
        assert_eq!(parsed("user=app@server", None).unwrap().get_username(), "app@server");
    }
}
