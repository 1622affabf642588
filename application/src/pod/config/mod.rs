//! The configuration of a pod's containers, built from the pod and the objects it refers to:
//! environment, volumes, DNS, identity and limits. Pure: the node agent reads the objects and
//! passes them as [`Sources`].

mod certificates;
mod container;
mod credentials;
mod dns;
mod downward;
mod env;
mod error;
mod expand;
mod files;
mod isolation;
mod oom_score;
mod service_env;
mod sources;
mod trust_bundles;
mod variables;
mod volumes;

pub use certificates::certificate_files;
pub use container::container_spec;
pub(super) use container::limits;
pub use credentials::{
    CREDENTIALS_PATH, TOKEN_FILE, TOKEN_VOLUME, TokenFile, account_automounts, credential_files, credential_mount,
    pod_automounts, token_files, token_options,
};
pub use dns::{containers_use_cluster_dns, dns_settings, host_name, uses_cluster_dns};
pub use downward::has_downward_files;
pub use env::environment_for;
pub use env::{EnvInput, Environment, environment};
pub use error::ConfigError;
pub use expand::expand;
pub use isolation::{host_seen_from, restrictions, set_image};
pub(crate) use sources::secret_values;
pub use sources::{Sources, pull_credentials};
pub use variables::ValueKind;
pub(crate) use volumes::bound_volume;
pub use volumes::{NodeContext, container_volume_content, local_volume, nfs_volume, volume_content};
