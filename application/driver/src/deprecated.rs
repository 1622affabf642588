//! Former names and setters. They stay for programs that were written for earlier versions.

use crate::api::explain::Explainer;
use crate::api::{AdmissionHook, Api, Point, StateMetrics};
use crate::controllers::{ControllerHost, ControllerMeter};
use crate::leadership::{Gate, Leading};
use crate::node_agent::{SimulatedDirectories, SimulatedRuntime};
use crate::scheduler::{Pass, QueueLengths, SchedulerCore, SchedulerMeter};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use steersman_application::client::{ApiError, IdempotencyKey, Write};
use steersman_application::controllers::Moment;
use steersman_application::snapshot::Snapshot;
use steersman_domain::ports::Change;
use steersman_domain::{Key, Stored};

impl ControllerHost {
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

impl SchedulerCore {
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
        *self.explainer.write() = Some(explainer);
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

impl Api {
    /// Former name of [`Self::retained_range`].
    #[deprecated(note = "renamed to `retained_range`")]
    pub async fn kept(&self) -> Result<(Point, Point), ApiError> {
        self.retained_range().await
    }

    /// Former name of [`Self::get_local`].
    #[deprecated(note = "renamed to `get_local`")]
    pub async fn known(&self, key: &Key) -> Result<Arc<Stored>, ApiError> {
        self.get_local(key).await
    }

    /// Former name of [`Self::state_metrics`].
    #[deprecated(note = "renamed to `state_metrics`")]
    pub async fn census(&self, each_pod: bool) -> Result<StateMetrics, ApiError> {
        self.state_metrics(each_pod).await
    }

    /// Former name of [`Self::ensure_storage_class`].
    #[deprecated(note = "renamed to `ensure_storage_class`")]
    pub async fn offer_directories(&self) -> Result<(), ApiError> {
        self.ensure_storage_class().await
    }

    /// Former name of [`Self::ensure_dns_service`].
    #[deprecated(note = "renamed to `ensure_dns_service`")]
    pub async fn offer_names(&self) -> Result<(), ApiError> {
        self.ensure_dns_service().await
    }

    /// Former name of [`Self::earlier_result`].
    #[deprecated(note = "renamed to `earlier_result`")]
    pub async fn done(&self, request: IdempotencyKey, key: &Key) -> Result<Option<Arc<Stored>>, ApiError> {
        self.earlier_result(request, key).await
    }
}

impl ControllerHost {
    /// Former name of [`Self::with_meter`].
    #[deprecated(note = "renamed to `with_meter`")]
    pub fn counted_by(self, meter: Arc<ControllerMeter>) -> Self {
        self.with_meter(meter)
    }

    /// Former name of [`Self::snapshot`].
    #[deprecated(note = "renamed to `snapshot`")]
    pub fn world(&self) -> &Snapshot {
        self.snapshot()
    }

    /// Former name of [`Self::apply_changes`].
    #[deprecated(note = "renamed to `apply_changes`")]
    pub fn take_in(&mut self, changes: &[Change]) {
        self.apply_changes(changes)
    }
}

impl Gate {
    /// Former name of [`Self::run`].
    #[deprecated(note = "renamed to `run`")]
    pub async fn keep(self, make_tasks: Leading) {
        self.run(make_tasks).await
    }
}

impl crate::controllers::Queue {
    /// Former name of [`Self::converged`].
    #[deprecated(note = "renamed to `converged`")]
    pub fn settled(&mut self, key: &Key) {
        self.converged(key)
    }
}

impl crate::scheduler::Queue {
    /// Former name of [`Self::lengths`].
    #[deprecated(note = "renamed to `lengths`")]
    pub fn census(&self) -> QueueLengths {
        self.lengths()
    }
}

impl SchedulerCore {
    /// Former name of [`Self::with_meter`].
    #[deprecated(note = "renamed to `with_meter`")]
    pub fn counted_by(self, meter: Arc<SchedulerMeter>) -> Self {
        self.with_meter(meter)
    }
}

impl SimulatedDirectories {
    /// Former name of [`Self::assume_existing`].
    #[deprecated(note = "renamed to `assume_existing`")]
    pub fn after_another_life(self) -> Self {
        self.assume_existing()
    }
}

impl SimulatedRuntime {
    /// Former name of [`Self::with_handler`].
    #[deprecated(note = "renamed to `with_handler`")]
    pub fn under(&self, handler: &'static str) -> Self {
        self.with_handler(handler)
    }
}
