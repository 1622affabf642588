//! The range of containers: chosen by the first server of a cluster, and read by every later start. The namespace
//! `kube-system` has it, with the other choices that only a new cluster makes.

use super::{ClusterBuilder, StartError};
use crate::core::Core;
use std::sync::Arc;
use steersman_application::client::{ApiError, WriteOptions};
use steersman_application::fencing::ONE_SERVER;
use steersman_domain::container_network::ClusterCidr;
use steersman_domain::{Namespace, Resource as _};
use steersman_network::host_routes::{self, HostRoute};

/// The ranges for a host that uses the default, in the order of preference. The later ones are for hosts with a route
/// to all of 10.0.0.0/8.
const ALTERNATIVES: [&str; 5] = ["10.184.0.0/13", "10.168.0.0/13", "172.24.0.0/13", "100.88.0.0/13", "198.18.0.0/15"];

impl ClusterBuilder {
    /// Sets the address range for a new cluster's containers. Each node gets a /24 from it. Defaults to 10.216.0.0/13,
    /// or to another range if this host already has a route to that one.
    ///
    /// Startup fails if the range overlaps one of this host's routes, or if the cluster already exists with a different
    /// range.
    ///
    /// ```
    /// let builder = steersman::Cluster::builder().cluster_cidr("10.42.0.0/16".parse()?);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[must_use]
    pub fn cluster_cidr(mut self, range: ClusterCidr) -> Self {
        self.cluster_cidr = Some(range);
        self
    }

    /// Creates a new cluster with the annotation `steersman.io/keep-pods-without-server`, as `steer` does.
    #[doc(hidden)]
    #[must_use]
    pub fn keep_pods_without_server(mut self) -> Self {
        self.keeps_pods_without_server = true;
        self
    }
}

/// Returns the range of the cluster. A new cluster gets one, so this comes before its initial objects.
pub(super) async fn load_or_choose(core: &Core, options: &ClusterBuilder) -> Result<ClusterCidr, StartError> {
    let range = match stored(core).await? {
        Some(range) => range,
        None => create(core, choose(options)?, options).await?,
    };
    match options.cluster_cidr {
        Some(wanted) if wanted != range => Err(refusal(format!(
            "this cluster's containers use the range {range}, which cannot change to {wanted}: omit --cluster-cidr, or \
                start a new cluster with another --data-dir"
        ))),
        _ => Ok(range),
    }
}

fn refusal(message: String) -> StartError {
    ApiError::BadRequest(message).into()
}

async fn stored(core: &Core) -> Result<Option<ClusterCidr>, ApiError> {
    match core.client().get(&ClusterCidr::key()).await {
        Ok(system) => Ok(Some(ClusterCidr::recorded_in(system.object.meta()))),
        Err(ApiError::NotFound(_)) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Stores the range of a new cluster. Returns that of another server if that was faster.
async fn create(core: &Core, range: ClusterCidr, options: &ClusterBuilder) -> Result<ClusterCidr, ApiError> {
    let mut system = Namespace::default();
    system.metadata.name = ClusterCidr::key().name;
    if range != ClusterCidr::default() {
        system.metadata.annotations.insert(ClusterCidr::ANNOTATION, range.to_string().into());
    }
    if options.keeps_pods_without_server {
        system.metadata.annotations.insert(ONE_SERVER, "true".into());
    }
    if !system.metadata.annotations.is_empty() {
        match core.client().create(Namespace::into_object(Arc::new(system)), &WriteOptions::default()).await {
            Ok(_) | Err(ApiError::AlreadyExists(_)) => {}
            Err(error) => return Err(error),
        }
    }
    core.api.bootstrap().await?;
    Ok(stored(core).await?.unwrap_or(range))
}

/// Returns the widest route of this host into a range. If routes cannot be listed, the nodes report that.
fn conflict(range: ClusterCidr) -> Option<HostRoute> {
    host_routes::overlapping(range).ok()?.into_iter().next()
}

fn choose(options: &ClusterBuilder) -> Result<ClusterCidr, StartError> {
    let preferred = options.cluster_cidr.unwrap_or_default();
    // Without a data directory, this host runs no containers.
    if options.data_dir.is_none() {
        return Ok(preferred);
    }
    let Some(route) = conflict(preferred) else { return Ok(preferred) };
    if options.cluster_cidr.is_some() {
        return Err(refusal(format!(
            "--cluster-cidr {preferred} overlaps the route {route} of this host: choose a range that `ip route show \
                table all` does not list, or leave out the flag"
        )));
    }
    let mut alternatives = ALTERNATIVES.iter().map(|text| text.parse().expect("the alternatives are valid"));
    // If none is free, the cluster starts all the same, and its nodes report the conflict.
    let Some(free) = alternatives.find(|range| conflict(*range).is_none()) else { return Ok(preferred) };
    tracing::warn!("containers get addresses from {free}, because {preferred} overlaps the route {route} of this host");
    Ok(free)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_alternatives_are_valid() {
        assert!(ALTERNATIVES.iter().all(|text| text.parse::<ClusterCidr>().is_ok()));
    }
}
