//! Commands that run beside the main process of a container.

use super::keys::Keys;
use serde::Serialize;
use std::collections::BTreeMap;

/// A command in a running container: an entry of `post_start` or `pre_stop`, or the `exec` of a watch rule.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Hook {
    pub command: Vec<String>,
    pub user: Option<String>,
    pub privileged: bool,
    pub working_dir: Option<String>,
    pub environment: BTreeMap<String, String>,
    #[serde(skip)]
    pub keys: Keys,
}
