//! Builds a project's images and pins them by ID, through the [`ImageBuilder`](crate::ports::ImageBuilder) and
//! [`NodeImages`](crate::ports::NodeImages) ports.

mod build;
mod endpoint;
mod engine;
mod pins;

pub use build::{
    Builds, build, build_image, build_images, build_of, build_order, build_services, find_images, reference,
    services_with,
};
pub(crate) use build::{build_for_release, check_buildable};
pub use endpoint::ImageEndpoint;
pub(crate) use engine::{PinnedImage, from_builder, note_unused_build, pin_built_image};
pub(crate) use pins::{keep_builds, pin};
