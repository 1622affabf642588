//! Streams between clients and pods: exec, attach, port-forward and the proxy.
//!
//! A handler in `handlers/connect.rs` validates the request and switches the protocol of its
//! connection. From then on, three layers work:
//!
//! | Layer | Modules |
//! |---|---|
//! | the upgraded connection as two queues of messages | `socket` |
//! | Kubernetes' protocols on top of it | `command` and `ports`, with `channels` for WebSockets and `spdy` |
//! | a [`PodStream`](steersman_domain::ports::PodStream), on whichever server and node | `dialer` |
//!
//! Every queue is bounded, so a slow client slows the pod down, and the other way round.

pub(crate) mod channels;
pub(crate) mod command;
pub(crate) mod dialer;
pub(crate) mod links;
pub(crate) mod ports;
pub(crate) mod proxy;
pub(crate) mod socket;
pub(crate) mod spdy;
pub(crate) mod trials;
pub(crate) mod volume;
