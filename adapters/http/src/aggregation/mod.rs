//! Aggregated API servers. An APIService that names a Service makes this server a proxy for one
//! version of a group: it authenticates and authorizes a request, and sends it on with the user in
//! headers. The other server trusts these because of the front-proxy certificate.
//!
//! Built-in groups take precedence, so a chart's metrics server does not replace the built-in one.

mod availability;
mod proxy;
