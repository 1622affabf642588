//! The registered servers, and the results of their last checks.

use crate::auth::pki::{Authority, Identity};
use parking_lot::Mutex;
use serde_json::Value;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use steersman_apiserver::informer::Informer;
use steersman_apiserver::resource::is_builtin;
use steersman_apiserver::webhook::ClientConfig;
use steersman_domain::dynamic::Dynamic;
use steersman_domain::dynamic::builtin::API_SERVICE;
use steersman_domain::{Stored, Str};

/// Common name of the front-proxy certificate.
pub(crate) const FRONT_PROXY: &str = "front-proxy-client";

/// An APIService with a Service.
#[derive(Debug)]
pub(crate) struct RemoteApi {
    pub(crate) group: Str,
    pub(crate) version: Str,
    pub(crate) config: ClientConfig,
    /// The `APIResourceList` of the server, if its last check succeeded.
    pub(crate) resources: Mutex<Option<Arc<Value>>>,
    /// The condition `Available`.
    pub(crate) is_available: bool,
    /// True if this server responds in its place.
    pub(crate) is_builtin: bool,
}

impl RemoteApi {
    fn parse(stored: &Stored) -> Option<RemoteApi> {
        let object = Dynamic::of(&stored.object)?.value();
        let spec = &object["spec"];
        let is_available = object["status"]["conditions"][0]["status"] == "True";
        let mut config = ClientConfig::parse(spec).ok()?;
        config.trusted.take_if(|_| spec["insecureSkipTLSVerify"] == true);
        let group: Str = spec["group"].as_str()?.into();
        let version: Str = spec["version"].as_str()?.into();
        let is_builtin = is_builtin(&group, &version);
        Some(RemoteApi { group, version, config, resources: Mutex::default(), is_available, is_builtin })
    }
}

/// The state of aggregation in one server.
pub(crate) struct Aggregator {
    pub(crate) apis: Informer<RemoteApi>,
    /// True once the task that checks the servers runs.
    pub(crate) is_checking: AtomicBool,
    identity: Mutex<Option<Identity>>,
}

impl Default for Aggregator {
    fn default() -> Self {
        Aggregator {
            apis: Informer::new(&API_SERVICE, RemoteApi::parse),
            is_checking: false.into(),
            identity: Mutex::default(),
        }
    }
}

impl Aggregator {
    /// Returns the front-proxy certificate, which is renewed when it is due. Its key never leaves the memory.
    pub(crate) fn identity(&self, authority: Option<&Authority>) -> Option<Identity> {
        let authority = authority?;
        let mut identity = self.identity.lock();
        if identity.as_ref().is_none_or(|identity| authority.is_due(&identity.certificate)) {
            *identity = authority.client(FRONT_PROXY, "steersman:front-proxies").ok();
        }
        identity.clone()
    }
}
