//! The versions of the shim protocol, and what each one supports.
//!
//! A shim keeps running when its agent is upgraded. It would ignore a newer field in a request, and close the connection
//! after a newer request, so the agent checks the shim's version first. To extend the protocol, raise
//! [`ShimVersion::CURRENT`] and add a [`Feature`].

use serde::{Deserialize, Serialize};
use std::fmt;
use steersman_domain::ports::RuntimeError;

/// A version of the shim protocol. Each version supports everything that the earlier ones do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub(super) struct ShimVersion(pub(super) u32);

impl ShimVersion {
    pub(super) const FIRST: ShimVersion = ShimVersion(1);
    /// The version of the shims that this program starts.
    pub(super) const CURRENT: ShimVersion = ShimVersion(6);

    pub(super) fn supports(self, feature: Feature<'_>) -> bool {
        self >= feature.first_version()
    }
}

/// Something that not every shim can do.
#[derive(Clone, Copy, Debug)]
pub(super) enum Feature<'a> {
    /// Exec and attach. Only some shims of the first version support them, so the agent finds out by trying.
    Streams,
    Resize,
    Pause,
    ImageVolumes,
    /// Populating an empty volume with the image's files.
    FilledVolumes,
    /// Setting the named variable to a value that is not UTF-8.
    BinaryVariable(&'a str),
    Actions,
    /// Enforcing the restrictions behind the listed pod settings.
    Restrictions(&'a str),
}

impl Feature<'_> {
    pub(super) fn first_version(self) -> ShimVersion {
        match self {
            Feature::Streams => ShimVersion::FIRST,
            Feature::Resize => ShimVersion(2),
            Feature::Pause | Feature::ImageVolumes | Feature::FilledVolumes => ShimVersion(3),
            Feature::BinaryVariable(_) => ShimVersion(4),
            Feature::Actions => ShimVersion(5),
            Feature::Restrictions(_) => ShimVersion(6),
        }
    }

    /// Returns the error for a pod whose shim lacks this feature.
    pub(super) fn refusal(self, pod: &str) -> RuntimeError {
        RuntimeError::Refused(format!(
            "pod {pod} was started by an earlier version of steer that does not support {self}: recreate the pod"
        ))
    }
}

impl fmt::Display for Feature<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Feature::Streams => f.write_str("exec and attach"),
            Feature::Resize => f.write_str("resizing containers in place"),
            Feature::Pause => f.write_str("pausing"),
            Feature::ImageVolumes => f.write_str("image volumes"),
            Feature::FilledVolumes => f.write_str("populating volumes from an image"),
            Feature::BinaryVariable(name) => write!(f, "the non-UTF-8 value of {name}"),
            Feature::Actions => f.write_str("this command"),
            Feature::Restrictions(settings) => f.write_str(settings),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_says_what_is_unsupported_and_what_to_do() {
        let expected = "pod web was started by an earlier version of steer that does not support the non-UTF-8 value \
                        of KEY: recreate the pod";
        assert_eq!(Feature::BinaryVariable("KEY").refusal("web"), RuntimeError::Refused(expected.into()));
    }
}
