//! The state of a client's connection, which its requests share.

use crate::gateway::Gateway;
use crate::upstream::Scratch;
use http::HeaderValue;
use parking_lot::Mutex;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use steersman_application::gateway::{Found, ServiceRef};
use steersman_domain::Str;

pub(crate) type Tunnel = Pin<Box<dyn Future<Output = io::Result<()>> + Send>>;

pub(crate) fn address_value(address: IpAddr) -> HeaderValue {
    address.to_string().try_into().expect("an address is valid in a header")
}

/// The connection of a client.
pub(crate) struct Client {
    pub(crate) gateway: Arc<Gateway>,
    /// Its address, or the address in its header of the PROXY protocol.
    pub(crate) from: IpAddr,
    /// The port in that header.
    pub(crate) proxied_port: Option<u16>,
    pub(crate) at: ServiceRef,
    /// The listener that has served its TLS handshake.
    pub(crate) secured_by: Option<Str>,
    /// Its address and the port, as values of headers.
    pub(crate) forwarded: [HeaderValue; 2],
    /// For a request of the gateway itself: the namespace and the host of the request that it is about.
    pub(crate) asks_for: Option<[Str; 2]>,
    pub(crate) was_used: AtomicBool,
    pub(crate) scratch: Scratch,
    /// The relay that follows an upgrade.
    pub(crate) tunnel: Mutex<Option<Tunnel>>,
}

impl Client {
    /// Returns whether a rule may serve a request. Another namespace must not get to decide about access.
    pub(crate) fn may_ask<T>(&self, found: &Found<T>, host: &str) -> bool {
        self.asks_for.as_ref().is_none_or(|[namespace, own_host]| {
            let is_named = found.rule().host.as_ref().is_some_and(|host| !host.is_empty()) && !found.rule().is_default;
            is_named && (found.route.entry.source.namespace == *namespace || own_host == host)
        })
    }

    /// Returns the port to which the client has connected.
    pub(crate) fn port(&self) -> u16 {
        self.proxied_port.unwrap_or(self.at.port)
    }

    pub(crate) fn new(gateway: Arc<Gateway>, from: IpAddr, at: ServiceRef, proxied_port: Option<u16>) -> Self {
        let forwarded = [address_value(from), proxied_port.unwrap_or(at.port).into()];
        Client {
            gateway,
            from,
            proxied_port,
            at,
            secured_by: None,
            asks_for: None,
            forwarded,
            was_used: AtomicBool::new(false),
            scratch: Scratch::default(),
            tunnel: Mutex::new(None),
        }
    }
}
