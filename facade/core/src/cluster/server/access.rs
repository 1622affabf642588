//! Publishes the API endpoints to the controllers, so that programs in pods can find the API, and
//! applies the settings for requests.

use super::{ApiEndpoint, ClusterBuilder};
use crate::core::Core;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;
use steersman_application::controllers::cluster::api_access::ApiAccess;
use steersman_domain::Str;
use steersman_domain::ports::{Member, Task};
use steersman_http::{ApiService, ApiServiceBuilder};

/// Interval between lookups of the server addresses.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// Completes a service with the settings for requests, and gives its signer to the controllers, which
/// also publish its CA certificates.
pub(super) fn build_service(builder: ApiServiceBuilder, options: &ClusterBuilder, core: &Core) -> ApiService {
    let mut builder = builder.authentication(options.server.authentication.clone());
    if let Some(source) = &options.server.mirror {
        builder = builder.mirrored(source.clone());
    }
    if let Some(log) = &options.server.audit_log {
        builder = builder.audit_log(log.clone());
    }
    if let Some(requests) = options.server.max_requests {
        builder = builder.max_requests(requests);
    }
    let service = builder.findings((*options.server.findings).clone()).supervisor(core.supervisor.clone()).build();
    if let Some(signer) = core.api.token_signer() {
        core.api_access.set_signer(signer.clone());
    }
    service
}

/// The API endpoint of this server.
#[derive(Clone, Debug)]
pub(super) struct EndpointPublisher {
    /// URL of this server.
    local_url: Str,
    /// The URL that pods use in its place.
    for_pods: Option<Str>,
    cluster_ip: Ipv4Addr,
}

/// Returns the IPv4 address in the URL of a server, or `None`: pods have IPv4 only.
fn address(url: &str) -> Option<SocketAddrV4> {
    url.strip_prefix("https://")?.parse().ok()
}

impl EndpointPublisher {
    /// Publishes this server's endpoint at once, since controllers may start before other servers
    /// are known.
    pub(super) fn new(endpoint: &ApiEndpoint, core: &Core) -> Self {
        let local_url = endpoint.url.as_str().into();
        let cluster_ip = core.config.service_cidr.of_api();
        let for_pods = endpoint.listener.for_pods.map(|address| format!("https://{address}").into());
        let access = EndpointPublisher { local_url, for_pods, cluster_ip };
        core.api_access.set_service_cidr(core.config.service_cidr.to_string());
        core.api_access.put(access.endpoints(&[]));
        access
    }

    /// Returns the endpoints of this server and of `others`.
    fn endpoints(&self, others: &[Member]) -> ApiAccess {
        let urls = others.iter().map(|other| &other.address).chain([&self.local_url]);
        let urls = urls.map(|url| self.for_pods.as_ref().filter(|_| *url == self.local_url).unwrap_or(url));
        let servers = urls.filter_map(|url| address(url)).collect();
        ApiAccess { servers, cluster_ip: Some(self.cluster_ip), ..ApiAccess::default() }
    }

    /// Keeps the published endpoints and the accepted fields in line with the current set of servers.
    pub(super) fn run(self, core: &Core, service: ApiService) -> Task {
        let consensus = core.consensus.clone();
        let clock = core.clock.clone();
        let published = core.api_access.clone();
        Box::pin(async move {
            loop {
                published.put(self.endpoints(&consensus.members().await));
                if let Err(error) = service.check_other_servers().await {
                    tracing::warn!("{error}");
                }
                clock.sleep(POLL_INTERVAL).await;
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_addresses_are_parsed_from_urls() {
        assert_eq!(address("https://10.0.0.1:6443"), Some(SocketAddrV4::new(Ipv4Addr::new(10, 0, 0, 1), 6443)));
        assert_eq!((address("https://[::1]:6443"), address("")), (None, None));
    }
}
