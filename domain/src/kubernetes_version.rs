//! The minor versions of Kubernetes whose API a cluster can serve.

mod releases;

use releases::RELEASES;
use std::fmt;
use std::str::FromStr;

/// A minor version of Kubernetes whose API a cluster can serve. The default is the latest.
///
/// ```
/// use steersman_domain::KubernetesVersion;
///
/// let version: KubernetesVersion = "v1.35.2".parse()?;
/// assert_eq!((version.minor(), version.to_string()), (35, "1.35".to_owned()));
/// assert!(version < KubernetesVersion::LATEST);
/// # Ok::<(), steersman_domain::InvalidKubernetesVersion>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KubernetesVersion {
    minor: u16,
}

impl KubernetesVersion {
    /// The version that clusters serve, unless a test chooses another.
    pub const LATEST: Self = Self { minor: RELEASES[RELEASES.len() - 1].0 };
    /// The oldest version that a test can choose.
    pub const OLDEST: Self = Self { minor: RELEASES[0].0 };

    /// Returns all versions, oldest first.
    pub fn all() -> impl Iterator<Item = Self> {
        RELEASES.iter().map(|release| Self { minor: release.0 })
    }

    /// Returns the number after the dot: 35 for 1.35.
    #[must_use]
    pub const fn minor(self) -> u16 {
        self.minor
    }
}

impl Default for KubernetesVersion {
    fn default() -> Self {
        Self::LATEST
    }
}

impl fmt::Display for KubernetesVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "1.{}", self.minor)
    }
}

/// An error returned when a string is not a version that a cluster can serve.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "cannot serve Kubernetes {text:?}: choose a version from {oldest} to {latest}",
    oldest = KubernetesVersion::OLDEST,
    latest = KubernetesVersion::LATEST
)]
#[non_exhaustive]
pub struct InvalidKubernetesVersion {
    text: String,
}

impl FromStr for KubernetesVersion {
    type Err = InvalidKubernetesVersion;

    /// Parses `1.35`, and the forms that test frameworks use: `v1.35`, `1.35.2`, `1.35.x` and `1.35.*`.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parts: Vec<&str> = text.strip_prefix('v').unwrap_or(text).split('.').collect();
        let minor = match parts[..] {
            ["1", minor] | ["1", minor, "x" | "*"] => minor.parse::<u16>().ok(),
            ["1", minor, patch] if patch.parse::<u16>().is_ok() => minor.parse().ok(),
            _ => None,
        };
        let found = Self::all().find(|version| Some(version.minor) == minor);
        found.ok_or_else(|| InvalidKubernetesVersion { text: text.to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use super::KubernetesVersion;

    #[test]
    fn every_version_is_parsed_in_the_forms_of_test_frameworks() {
        for version in KubernetesVersion::all() {
            for form in ["{}", "v{}", "{}.0", "v{}.12", "{}.x", "{}.*"] {
                assert_eq!(form.replace("{}", &version.to_string()).parse(), Ok(version), "{form}");
            }
        }
    }

    #[test]
    fn other_versions_are_refused_with_the_range() {
        let range = format!("from {} to {}", KubernetesVersion::OLDEST, KubernetesVersion::LATEST);
        for text in ["", "1", "1.33", "1.99", "2.35", "1.35.", "1.35.0.0", "latest"] {
            let error = text.parse::<KubernetesVersion>().expect_err(text);
            assert!(error.to_string().ends_with(&range), "{error}");
        }
    }
}
