//! The way to a pod, whichever runtime has started it.
//!
//! A client looks up `db.shop.svc`: [`dns`] returns the cluster IP of the Service. It connects there:
//! the [`proxy`] accepts, picks a ready endpoint, and relays the bytes, to another host through a
//! tunnel. If the endpoint is a container, [`pod_sockets`] gets a socket from inside its network
//! namespace. The same sockets serve probes ([`health`]) and port forwarding ([`port_stream`]).
//! On a host with a [`router`], the kernel carries the traffic of containers, and the proxy only the rest.
//!
//! Nothing here reads the API. `adapters/data-path` turns Services and EndpointSlices into the specs
//! of the proxy and the zone of the name server. To support a further field of a Service, add it to
//! the spec in `proxy/spec.rs`, fill it in there, and test it in `proxy/tests`.
//!
//! The other adapters also find here what their own requests share: the HTTP client ([`outbound`]), the verification
//! of servers ([`tls`]), and the rules for [`retries`].

#![warn(missing_docs)]

pub mod arp;
pub mod descriptors;
pub mod dns;
pub mod echo;
pub mod grpc;
pub mod health;
pub mod host_addresses;
pub mod host_routes;
pub mod http_server;
pub mod links;
pub mod liveness;
pub mod netlink;
pub mod outbound;
pub mod packets;
pub mod pod_sockets;
pub mod port_stream;
pub mod proxy;
pub mod retries;
pub mod router;
pub mod tls;
pub mod ufw;

pub use steersman_domain::AddressRange;
