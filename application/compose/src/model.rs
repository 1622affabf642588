//! A project after interpolation, `include`, `extends`, overrides and profiles.
//!
//! Fields have the names of the specification's keys, and values have their long form. Paths of the host are absolute.
//! Every reference names an entry of the project, and no services depend on each other in a circle.
//!
//! Each struct has [`Keys`], with the file and line of each key that was written. A key of the specification that has
//! no field is listed in `other_keys` of its service, network, volume, secret or config, or of the project. Any other
//! key is an error of [`load()`](crate::load()).
//!
//! The serialized form serves the comparison with `docker compose config`.

mod build;
mod deploy;
mod hook;
mod keys;
mod mounts;
mod order;
mod project;
mod service;
mod variable_files;

pub use build::{Build, Develop, Watch, WatchAction};
pub use deploy::{
    Deploy, DeviceRequest, Limits, Resources, RestartCondition, RestartPolicy, UpdateConfig, UpdateOrder,
};
pub use hook::Hook;
pub use keys::{Extension, Key, Keys, Place};
pub use mounts::{BindOptions, Device, FileMount, Mount, MountKind, TmpfsOptions, VolumeOptions};
pub use project::{FileObject, Network, Project, Volume, Warning};
pub use service::{
    Attachment, Condition, Dependency, Healthcheck, Port, PortRange, Protocol, Restart, Service, Ulimit,
};
pub use variable_files::{VariableFiles, VariableSources};
