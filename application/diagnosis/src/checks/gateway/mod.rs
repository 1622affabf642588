//! Ingresses and routes, their certificates, and the requests that fail on them.

pub(super) mod acme;
pub(super) mod ingresses;
pub(super) mod requests;
pub(super) mod routes;
mod unmatched;
