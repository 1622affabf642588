//! The setters that the builder has replaced. They stay for programs that were written for earlier
//! versions, and are the reason why these parts of the service can be set after its creation.

use super::function_names::FunctionNames;
use super::{ApiService, Mirrored};
use crate::audit::AuditLog;
use crate::auth::settings::Authentication;
use crate::node::links::RemoteWorkers;
use std::sync::Arc;

impl ApiService {
    /// Sets the providers of identities, and the issuer and keys of tokens. It has no effect after the first token.
    #[deprecated(note = "use `ApiService::builder` and its method `authentication`")]
    pub fn set_authentication(&self, settings: Authentication) {
        self.0.tokens.configure(settings);
    }

    /// Limits the requests that run at once.
    #[deprecated(note = "use `ApiService::builder` and its method `max_requests`")]
    pub fn set_max_requests(&self, requests: usize) {
        self.0.queues.set_capacity(requests);
    }

    /// Records requests in a log from now on. Later calls have no effect.
    #[deprecated(note = "use `ApiService::builder` and its method `audit_log`")]
    pub fn set_audit_log(&self, log: Arc<AuditLog>) {
        self.0.audit_log.get_or_init(|| log);
    }

    /// Sets the functions that pods can run, and the receiver of the pods on joined nodes that accept
    /// messages. Later calls have no effect.
    #[deprecated(note = "use `ApiService::builder` and its method `functions`")]
    pub fn set_functions(&self, names: FunctionNames, workers: Arc<dyn RemoteWorkers>) {
        self.0.function_names.get_or_init(|| names);
        self.0.remote_workers.get_or_init(|| workers);
    }

    /// Makes this the read-only API of a copy of another cluster. Later calls have no effect.
    #[doc(hidden)]
    #[deprecated(note = "use `ApiService::builder` and its method `mirrored`")]
    pub fn set_mirrored(&self, mirrored: Mirrored) {
        self.server().rbac().without_defaults();
        self.0.mirrored.get_or_init(|| mirrored);
    }
}
