//! The project, and the entries that its services share.

use super::keys::{Extension, Key, Keys, Place};
use super::service::Service;
use super::template::Template;
use super::variable_files::{VariableFiles, VariableSources};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// The active services, with the networks, volumes, secrets and configs that they use.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Project {
    /// Lower-case letters, digits, `-` and `_`, beginning with a letter or digit.
    pub name: String,
    #[serde(skip)]
    pub directory: PathBuf,
    /// The directory in which the relative paths of places begin.
    #[serde(skip)]
    pub(crate) working_directory: PathBuf,
    /// The Compose files that the command has named or found.
    #[serde(skip)]
    pub compose_files: Vec<PathBuf>,
    /// Every file that was read: Compose files, and files of variables and labels.
    #[serde(skip)]
    pub files: Vec<PathBuf>,
    #[serde(skip)]
    pub variable_files: VariableFiles,
    #[serde(skip)]
    pub variable_sources: VariableSources,
    pub services: BTreeMap<String, Service>,
    /// The names of the services whose profiles are not active.
    #[serde(skip)]
    pub inactive_services: Vec<String>,
    /// Includes `default` if a service uses it.
    pub networks: BTreeMap<String, Network>,
    pub volumes: BTreeMap<String, Volume>,
    pub secrets: BTreeMap<String, FileObject>,
    pub configs: BTreeMap<String, FileObject>,
    #[serde(skip)]
    pub extensions: BTreeMap<String, Extension>,
    /// `version` and `models`, if they were written.
    #[serde(skip)]
    pub other_keys: Vec<Key>,
    /// The warnings that the command has to show.
    #[serde(skip)]
    pub warnings: Vec<Warning>,
    /// The name and the value of each variable that is not secret, because an image, a port or a hostname uses it.
    #[serde(skip)]
    pub(crate) public_variables: BTreeSet<(String, String)>,
    #[serde(skip)]
    pub keys: Keys,
}

impl Project {
    /// Returns whether a service has networks, and all of them are internal.
    pub(crate) fn is_internal(&self, service: &Service) -> bool {
        let mut networks = service.networks.keys().filter_map(|key| self.networks.get(key)).peekable();
        networks.peek().is_some() && networks.all(|network| network.internal)
    }
}

/// A likely mistake with which the project still loads.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Warning {
    #[error("{place}: the variable {name} is not set, so it is empty: set it in .env, or write $$ for a dollar sign")]
    UnsetVariable { place: Place, name: String },
    #[error("{ignored} is ignored because {used} also exists: remove one, or specify the file with -f")]
    SeveralFiles { used: String, ignored: String },
    #[error(
        "{place}: this command is not run by a shell, so it is cut off at {operator:?}, as in Docker: write sh -c \
         \"...\""
    )]
    ShellOperator { place: Place, operator: char },
    #[error(
        "{place}: the mount option {option:?} has no effect, as in Docker: use an option such as ro, z, nocopy or rshared"
    )]
    UnknownMountOption { place: Place, option: String },
}

/// An entry of the top-level `networks`.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Network {
    /// The name outside of the project. The default is `PROJECT_KEY`, and the key for an external network.
    pub name: String,
    pub external: bool,
    pub internal: bool,
    pub driver: Option<String>,
    pub labels: BTreeMap<String, String>,
    #[serde(skip)]
    pub other_keys: Vec<Key>,
    #[serde(skip)]
    pub keys: Keys,
}

/// An entry of the top-level `volumes`.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Volume {
    /// The name outside of the project. The default is `PROJECT_KEY`, and the key for an external volume.
    pub name: String,
    pub external: bool,
    pub driver: Option<String>,
    pub driver_opts: BTreeMap<String, String>,
    pub labels: BTreeMap<String, String>,
    #[serde(skip)]
    pub extensions: BTreeMap<String, Extension>,
    #[serde(skip)]
    pub keys: Keys,
}

/// An entry of the top-level `secrets` or `configs`. Unless it is external, it has either `file` or `content`.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct FileObject {
    /// The name outside of the project. The default is `PROJECT_KEY`, and the key for an external object.
    pub name: String,
    pub external: bool,
    /// The loader has not read this file.
    pub file: Option<PathBuf>,
    /// The variable from which `content` comes.
    pub environment: Option<String>,
    pub content: Option<String>,
    /// Which parts of `content` came from variables.
    #[serde(skip)]
    pub(crate) template: Template,
    pub labels: BTreeMap<String, String>,
    #[serde(skip)]
    pub other_keys: Vec<Key>,
    #[serde(skip)]
    pub keys: Keys,
}
