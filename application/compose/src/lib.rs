//! Compose files, by the Compose Specification.
//!
//! [`load()`] resolves the files of a project to a [`model::Project`]. The crate does no I/O: the caller passes the
//! variables in an [`Input`], and the files as [`Files`].
//!
//! ```
//! use std::collections::BTreeMap;
//! use std::path::PathBuf;
//! use steersman_compose::{Input, load};
//!
//! let files = BTreeMap::from([
//!     (PathBuf::from("/shop/compose.yaml"), b"services:\n  web:\n    image: nginx:${TAG}\n".to_vec()),
//!     (PathBuf::from("/shop/.env"), b"TAG=1.27\n".to_vec()),
//! ]);
//! let project = load(&Input::new("/shop"), &files)?;
//!
//! let web = &project.services["web"];
//! assert_eq!(project.name, "shop");
//! assert_eq!(web.image.as_deref(), Some("nginx:1.27"));
//! assert_eq!(web.keys.of("image").to_string(), "compose.yaml:3");
//! # Ok::<(), steersman_compose::LoadError>(())
//! ```

mod input;
mod load;
pub mod model;
mod text;
mod translate;

pub use input::{Entry, EntryKind, Files, Input, PREVIEW_PREFIX_VARIABLE, PREVIEW_VARIABLE, Purpose};
pub use load::{LoadError, configuration, default_files, files_of_directory, is_compose, load, parse_bytes};
pub use text::{EncodingError, decode_text};
pub use translate::{
    CARRIED_FROM, CHECKSUM, CONFIG_TEMPLATE_KEY, CONFIG_VARIABLE_PREFIX, CONTAINER_NAME, CURRENT_EDITION, Carry,
    EDITION, HEALTHY_WITHIN, ImageCheck, InvalidCommand, NamedVolume, ONE_OFF, Object, OneOffCommand, Options,
    PROJECT_LABEL, PULL_SECRET_KEY, Problem, PublishedPort, Refusal, SERVICE_KEY, SERVICE_LABEL, ServiceImage,
    Translation, VOLUME_NAME, add_secret_variables, checksum, claim_manifest, image_claim, image_name, namespace_of,
    object_name, one_off, one_off_policy, one_off_template, pod_selector, policy_name, project_label, project_selector,
    pull_secret_name, record_lines, split_command, translate,
};
