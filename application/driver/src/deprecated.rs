//! Former names of public methods. They stay for programs that were written for earlier versions.

use crate::api::explain::Explainer;
use crate::api::{AdmissionHook, Api};
use crate::scheduler::Pass;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::time::Duration;
use steersman_application::client::{ApiError, Write};
use steersman_application::controllers::Moment;
use steersman_domain::Stored;

impl crate::controllers::ControllerHost {
    /// Former name.
    #[deprecated(note = "renamed to `apply_results`")]
    pub fn settle(
        &mut self,
        pass: crate::controllers::Pass,
        results: &[Result<Arc<Stored>, ApiError>],
        now: Moment,
    ) -> Vec<Write> {
        self.apply_results(pass, results, now)
    }

    /// Former name.
    #[deprecated(note = "renamed to `apply_event_results`")]
    pub fn recorded(&mut self, events: &[Write], results: &[Result<Arc<Stored>, ApiError>]) {
        self.apply_event_results(events, results);
    }
}

impl crate::scheduler::SchedulerCore {
    /// Former name.
    #[deprecated(note = "renamed to `apply_results`")]
    pub fn settle(&mut self, pass: &Pass, results: &[Result<Arc<Stored>, ApiError>]) -> Vec<Write> {
        self.apply_results(pass, results)
    }

    /// Former name.
    #[deprecated(note = "renamed to `apply_bind_results`")]
    pub fn settle_binds(
        &mut self,
        pass: &Pass,
        decisions: &[usize],
        results: &[Result<Arc<Stored>, ApiError>],
    ) -> Vec<Write> {
        self.apply_bind_results(pass, decisions, results)
    }
}

impl Api {
    /// Sets the component that explains objects. Later calls replace it.
    #[deprecated(note = "use `ApiBuilder::explainer`")]
    pub fn set_explainer(&self, explainer: Arc<dyn Explainer>) {
        *self.explainer.write().unwrap_or_else(PoisonError::into_inner) = Some(explainer);
    }

    /// Later calls have no effect.
    #[deprecated(note = "use `ApiBuilder::not_ready_toleration`")]
    pub fn set_not_ready_toleration(&self, toleration: Duration) {
        let [not_ready, _] = crate::api::write::create::default_tolerations(toleration);
        self.not_ready_toleration.get_or_init(|| not_ready);
    }

    /// Later calls have no effect.
    #[deprecated(note = "use `ApiBuilder::imageless_runtime`")]
    pub fn set_imageless_runtime(&self, handler: &str) {
        self.imageless_runtime.get_or_init(|| handler.into());
    }

    /// Sets the hook of all writes but those of [`Api::update_tracked`]. Later calls have no effect.
    #[deprecated(note = "admission belongs to the API server")]
    pub fn set_admission_hook(&self, hook: Arc<dyn AdmissionHook>) {
        self.admission_hook.get_or_init(|| hook);
    }

    /// Former setter.
    #[deprecated(note = "use `ApiBuilder::service_account_admission`")]
    pub fn disable_service_account_admission(&self) {
        self.switches.no_service_accounts.store(true, Ordering::Relaxed);
    }

    /// Former setter.
    #[deprecated(note = "use `ApiBuilder::node_admission`")]
    pub fn disable_node_admission(&self) {
        self.switches.no_nodes.store(true, Ordering::Relaxed);
    }

    /// Former setter.
    #[deprecated(note = "use `ApiBuilder::token_volumes`")]
    pub fn enable_token_volumes(&self) {
        self.switches.token_volumes.store(true, Ordering::Relaxed);
    }

    /// Former setter.
    #[deprecated(note = "use `ApiBuilder::strict`")]
    pub fn enable_strict_mode(&self) {
        self.switches.strict.store(true, Ordering::Relaxed);
    }
}
