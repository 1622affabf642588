//! Container image names, following the OCI distribution specification's grammar with Docker's defaults.

use crate::Str;
use std::fmt;
use std::str::FromStr;

/// The registry used when a name does not specify one.
pub const DEFAULT_REGISTRY: &str = "docker.io";
/// The tag used when a name has neither a tag nor a digest.
pub const DEFAULT_TAG: &str = "latest";

/// The maximum lengths that registries accept: for the registry and repository together, and for a tag.
const MAX_NAME_BYTES: usize = 255;
const MAX_TAG_BYTES: usize = 128;

/// A fully qualified image name. Different spellings of the same image compare equal.
///
/// ```
/// # use steersman_domain::ImageReference;
/// let short: ImageReference = "myapp:dev".parse().unwrap();
/// assert_eq!(short.to_string(), "docker.io/library/myapp:dev");
/// ```
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ImageReference {
    registry: Str,
    repository: Str,
    /// The digest if there is one, and the tag otherwise. Only a digest contains a colon.
    version: Str,
}

/// An error returned when a string is not a valid image name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid image name {name:?}: {reason}")]
pub struct InvalidImageName {
    name: String,
    reason: &'static str,
}

impl ImageReference {
    /// Returns the registry host, including the port if the name has one.
    pub fn registry(&self) -> &str {
        &self.registry
    }

    /// Returns the path within the registry, such as `library/nginx`.
    pub fn repository(&self) -> &str {
        &self.repository
    }

    /// Returns the digest if there is one, and the tag otherwise.
    pub fn version(&self) -> &str {
        &self.version
    }

    /// Returns the digest, if the name has one. It overrides a tag.
    pub fn digest(&self) -> Option<&str> {
        self.version.contains(':').then_some(&self.version)
    }

    /// Returns registry and repository, without the version.
    pub fn location(&self) -> String {
        format!("{}/{}", self.registry, self.repository)
    }
}

impl fmt::Display for ImageReference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = if self.digest().is_some() { '@' } else { ':' };
        write!(f, "{}/{}{separator}{}", self.registry, self.repository, self.version)
    }
}

impl FromStr for ImageReference {
    type Err = InvalidImageName;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        parse(text).map_err(|reason| InvalidImageName { name: text.chars().take(300).collect(), reason })
    }
}

fn parse(text: &str) -> Result<ImageReference, &'static str> {
    if text.contains("://") {
        return Err("remove the scheme, such as https://");
    }
    let (rest, digest) = text.split_once('@').map_or((text, None), |(rest, digest)| (rest, Some(digest)));
    let (name, tag) = rest.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).unwrap_or((rest, DEFAULT_TAG));
    let (registry, path) = match name.split_once('/') {
        Some((host, path)) if host.contains(['.', ':']) || host == "localhost" => (canonical_registry(host), path),
        _ => (DEFAULT_REGISTRY.to_owned(), name),
    };
    if name.len() > MAX_NAME_BYTES {
        return Err("registry and repository must have at most 255 characters");
    }
    if !registry.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-:[]".contains(&byte))
        || registry.starts_with(['.', '-', ':'])
    {
        return Err("the registry must be a host name or address, with an optional port");
    }
    if path.bytes().any(|byte| byte.is_ascii_uppercase()) {
        return Err("the repository must be lowercase");
    }
    if !path.split('/').all(is_path_component) {
        return Err("each part of the repository must consist of letters and digits, separated by '.', '_' or '-'");
    }
    if !is_tag(tag) {
        return Err("the tag must have 1 to 128 letters, digits, '_', '.' or '-', and not start with '.' or '-'");
    }
    if digest.is_some_and(|digest| !is_digest(digest)) {
        return Err("the digest must be sha256: and 64 lowercase hexadecimal digits");
    }
    let is_official = registry == DEFAULT_REGISTRY && !path.contains('/');
    let repository = if is_official { format!("library/{path}").into() } else { path.into() };
    Ok(ImageReference { registry: registry.into(), repository, version: digest.unwrap_or(tag).into() })
}

/// Returns the name of a registry as it appears in an [`ImageReference`].
pub fn canonical_registry(host: &str) -> String {
    match host.to_ascii_lowercase() {
        host if host == "index.docker.io" || host == "registry-1.docker.io" => DEFAULT_REGISTRY.to_owned(),
        host => host,
    }
}

/// Returns whether a string is a SHA-256 digest. If so, it is also safe to use as a file name.
pub fn is_digest(text: &str) -> bool {
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    text.strip_prefix("sha256:").is_some_and(|digits| digits.len() == 64 && digits.bytes().all(is_digit))
}

fn is_path_component(part: &str) -> bool {
    let is_alphanumeric = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_separator = |text: &str| matches!(text, "." | "_" | "__") || text.bytes().all(|byte| byte == b'-');
    part.starts_with(is_alphanumeric)
        && part.ends_with(is_alphanumeric)
        && part.split(is_alphanumeric).all(is_separator)
}

fn is_tag(tag: &str) -> bool {
    (1..=MAX_TAG_BYTES).contains(&tag.len())
        && !tag.starts_with(['.', '-'])
        && tag.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_completed_as_docker_does() {
        let digest = format!("sha256:{}", "ab".repeat(32));
        for (text, expected) in [
            ("nginx", "docker.io/library/nginx:latest"),
            ("docker.io/nginx:1.27", "docker.io/library/nginx:1.27"),
            ("index.docker.io/library/nginx", "docker.io/library/nginx:latest"),
            ("bitnami/redis:7_A", "docker.io/bitnami/redis:7_A"),
            ("localhost:5001/app", "localhost:5001/app:latest"),
            ("localhost/a__b/c--d.e", "localhost/a__b/c--d.e:latest"),
            ("Registry.Example.com/app:1", "registry.example.com/app:1"),
            ("[::1]:5000/app", "[::1]:5000/app:latest"),
            (&format!("nginx:1.27@{digest}"), &format!("docker.io/library/nginx@{digest}")),
        ] {
            let parsed: ImageReference = text.parse().unwrap();
            assert_eq!(parsed.to_string(), expected);
            assert_eq!(expected.parse(), Ok(parsed));
        }
    }

    #[test]
    fn errors_name_the_wrong_part() {
        for (text, expected) in [
            ("", "repository"),
            ("MyApp", "lowercase"),
            ("https://example.com/app", "scheme"),
            ("example.com/../app", "repository"),
            ("example.com//app", "repository"),
            ("../app", "registry"),
            ("app:", "tag"),
            ("app:a b", "tag"),
            ("app@sha256:12", "digest"),
            (&"a".repeat(256), "255"),
        ] {
            let error = text.parse::<ImageReference>().unwrap_err();
            assert!(error.reason.contains(expected), "{error}");
        }
    }
}
