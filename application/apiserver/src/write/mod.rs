//! The steps of a write: `admit` has webhooks and policies review it, and `commit` applies the schema of
//! its kind and hands it to the [`Api`].

mod admit;
mod certificates;
mod commit;
pub mod decode;
mod definition_warnings;
mod device_taints;
mod ingress;
mod pod_certificates;
mod releases;
pub mod scale;

use crate::access::user::Identity;
use crate::address::Address;
use crate::server::ApiServer;
pub(crate) use admit::WriteContext;
pub use commit::{Committed, MODIFIED};
use std::sync::Arc;
use steersman_application::client::WriteOptions;
use steersman_driver::api::Api;

/// Maximum attempts of a patch that other writes overtake. One writer wins each round, so this many
/// clients can patch an object at once without a conflict.
pub const MAX_ATTEMPTS: usize = 100;

/// One write by one user, who is authorized for it.
pub struct WriteRequest<'a> {
    /// The server that performs it.
    pub server: &'a ApiServer,
    /// The user, as webhooks and policies see it.
    pub identity: &'a Identity,
    /// The object, or the collection of a new one.
    pub address: &'a Address,
    /// Dry run, field manager and preconditions.
    pub options: &'a WriteOptions,
    /// The options that the server has filled in, by their JSON names. Webhooks and policies do not see them.
    pub implied: Vec<&'static str>,
    /// Receives the warnings of webhooks and policies.
    pub warnings: &'a mut Vec<String>,
}

impl WriteRequest<'_> {
    fn api(&self) -> &Arc<Api> {
        self.server.api()
    }
}
