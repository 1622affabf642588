//! The oldest release of steer that can run in a cluster with this one, and the message that refuses older peers.
//!
//! A server reports its release in `/version`. Requests from agents and joining hosts have no version, so their
//! handlers recognise an old peer by a missing parameter.

use serde::Deserialize;

const OLDEST_RELEASE: [u32; 3] = [0, 1, 5];

/// Returns the message that refuses a peer, such as `server a`.
pub(crate) fn too_old(peer: &str) -> String {
    let [major, minor, patch] = OLDEST_RELEASE;
    format!("{peer} is older than {major}.{minor}.{patch}: update steer on it")
}

/// The response of `/version`. The default stands for a server that did not respond.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ServerVersion {
    minor: String,
    /// For example, `v1.35.0+steersman-0.1.5`.
    git_version: String,
}

impl ServerVersion {
    /// Returns the minor version of Kubernetes that the server reports.
    pub(crate) fn kubernetes_minor(&self) -> Option<u16> {
        self.minor.parse().ok()
    }

    /// Returns whether the server is known to run an unsupported release.
    pub(crate) fn is_too_old(&self) -> bool {
        self.release().is_some_and(|release| release < OLDEST_RELEASE)
    }

    fn release(&self) -> Option<[u32; 3]> {
        let (_, release) = self.git_version.split_once("+steersman-")?;
        let numbers: Vec<u32> = release.split('.').map(|number| number.parse().ok()).collect::<Option<_>>()?;
        numbers.try_into().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn reporting(git_version: &str) -> ServerVersion {
        serde_json::from_value(json!({"major": "1", "minor": "35", "gitVersion": git_version})).expect("a version")
    }

    #[test]
    fn only_releases_before_the_oldest_are_too_old() {
        for release in ["0.1.0", "0.1.4", "0.0.9"] {
            assert!(reporting(&format!("v1.35.0+steersman-{release}")).is_too_old(), "{release}");
        }
        for release in ["0.1.5", "0.1.10", "0.2.0", "1.0.0", "0.2.0-rc.1", env!("CARGO_PKG_VERSION")] {
            assert!(!reporting(&format!("v1.35.0+steersman-{release}")).is_too_old(), "{release}");
        }
    }

    #[test]
    fn an_unknown_release_is_accepted() {
        for git_version in ["", "v1.35.0", "v1.35.0+k3s1", "v1.35.0+steersman-", "v1.35.0+steersman-0.1"] {
            let version = reporting(git_version);
            assert!(!version.is_too_old(), "{git_version}");
            assert_eq!(version.kubernetes_minor(), Some(35));
        }
        assert!(!ServerVersion::default().is_too_old());
        assert_eq!(ServerVersion::default().kubernetes_minor(), None);
    }
}
