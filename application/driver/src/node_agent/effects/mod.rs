//! Side effects of the steps of a pod worker. Each effect is a task that reports its result to the
//! worker's inbox.

mod certificates;
mod credentials;
mod departure;
mod drain;
mod image;
mod image_peers;
mod pinned_image;
mod pod_range;
mod sandbox;
mod start;
mod stop;
mod token_renewal;
mod volumes;

pub(super) use credentials::{CredentialsReady, keep_credentials, provides_credentials};
pub(super) use departure::{await_departure, may_depart};
pub(super) use drain::drain;
pub(super) use sandbox::{discard_kept_files, release_sandbox, remove_sandbox, run_sandbox};
pub(super) use start::start;
use std::net::Ipv4Addr;
use std::sync::Arc;
use steersman_domain::ports::Runtime;
use steersman_domain::{Container, Shared as Sub};
pub(super) use stop::stop;
pub(super) use volumes::prepare_volumes;

/// Parameters for starting or stopping a container.
pub(super) struct ContainerTarget {
    pub(super) runtime: Arc<dyn Runtime>,
    pub(super) ip: Ipv4Addr,
    pub(super) container: Sub<Container>,
    pub(super) attempt: u32,
}
