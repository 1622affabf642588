//! Steersman's domain model: entities in the form of Kubernetes API objects, the rules that apply to them, and the
//! [`ports`] to everything else.
//!
//! This crate has no I/O, runtime or clock. Time and randomness are passed in as arguments.
//!
//! For example, when a [`Pod`] is decoded from a client's JSON, the fields that Steersman acts on become struct fields.
//! The rest are kept as text in its [`Extra`], so nothing is lost. [`validate`] reports errors with the same wording as
//! kube-apiserver. A [`ports::Store`] saves the pod as a [`Stored`] object, and its node's [`ledger`] accounts for its
//! resource requests in the same transaction.
//!
//! To act on another field, declare it as a [`Preserved`] field of its entity. When you add a port, also add a mock in
//! `ports/mocks.rs` and a conformance suite in `testing`.

#![warn(missing_docs)]

mod address_range;
pub mod amounts;
mod auto_traits;
mod backoff;
pub mod backups;
pub mod certificates;
mod cidr;
pub mod compose;
pub mod container_action;
pub mod container_network;
mod container_stdio;
pub mod cron;
pub mod csi;
mod docker_config;
pub mod dynamic;
mod entity;
pub mod fencing;
pub mod healing;
mod image_reference;
pub mod indexes;
pub mod inspection;
pub mod jobs;
mod key;
mod kind;
pub mod kinds;
mod kubernetes_version;
pub mod ledger;
pub mod limits;
pub mod map;
pub mod meta;
pub mod meter;
pub mod names;
pub mod network_policy;
pub mod object;
pub mod pod_logs;
pub mod ports;
#[cfg(test)]
mod properties;
pub mod quantity;
pub mod quota;
pub mod recovery;
pub mod reported;
pub mod repository;
pub mod restrictions;
pub mod selector;
pub mod sent_images;
pub mod sharing;
pub mod spans;
mod stored_formats;
#[cfg(feature = "testing")]
pub mod testing;
pub mod time;
pub mod usage;
pub mod validate;
pub mod views;
pub mod volume_copies;
mod volume_files;
pub mod volume_settings;

pub use address_range::AddressRange;
pub use backoff::Backoff;
pub use cidr::Cidr;
pub use docker_config::DockerConfig;
pub use entity::{Extra, Preserved};
pub use image_reference::{
    DEFAULT_REGISTRY, DEFAULT_TAG, ImageReference, InvalidImageName, canonical_registry, is_digest,
};
pub use key::{Key, KindId, KindNames, Revision};
pub use kind::{Kind, KindInfo};
pub use kinds::*;
pub use kubernetes_version::{InvalidKubernetesVersion, KubernetesVersion};
pub use map::Map;
pub use meta::{Condition, LabelSelector, LabelSelectorRequirement, ObjectMeta, OwnerReference, Uid};
pub use object::{Object, Resource, Stored};
pub use quantity::Quantity;
pub use reported::{MAX_SERIES, MetricReport, REPORT_LIFETIME, ReportError, ReportedMetrics, ReportedValue, Series};
pub use stored_formats::StoredKey;
pub use time::{MicroTime, Time};

/// A short immutable string for names, namespaces and labels. Cheap to clone; up to 23 bytes are
/// stored inline.
pub type Str = smol_str::SmolStr;

/// A subtree that equal objects share (containers, tolerations, affinities). Cheap to clone, copied
/// on write.
pub type Shared<T> = std::sync::Arc<T>;
