//! The choice of the controllers that run.

use steersman_application::client::ApiError;
use steersman_application::controllers::{self, Reconciler, Settings};

/// The names that kube-controller-manager has for the garbage collector, and the one that it has here.
const GARBAGE_COLLECTOR: [&str; 3] = ["garbage-collector-controller", "garbagecollector", "generic-garbage-collector"];

/// The items of `ClusterBuilder::controllers`.
#[derive(Clone, Debug)]
pub(crate) struct ControllerChoice(Vec<String>);

impl Default for ControllerChoice {
    fn default() -> Self {
        ControllerChoice(vec!["*".into()])
    }
}

fn own_name(name: &str) -> &str {
    if GARBAGE_COLLECTOR.contains(&name) { GARBAGE_COLLECTOR[2] } else { name }
}

fn names(controllers: &[Box<dyn Reconciler>]) -> Vec<&'static str> {
    controllers.iter().map(|controller| controller.name()).collect()
}

impl ControllerChoice {
    pub(crate) fn new(items: &[&str]) -> Self {
        ControllerChoice(items.iter().map(|item| (*item).to_owned()).collect())
    }

    /// Rejects an unknown name.
    pub(crate) fn check(&self) -> Result<(), ApiError> {
        let mut known = names(&controllers::all(&Settings::default()));
        let Some(unknown) = self.0.iter().find(|item| !is_known(item, &known)) else { return Ok(()) };
        known.sort_unstable();
        known.dedup();
        Err(ApiError::BadRequest(format!("`controllers`: unknown name {unknown:?}: use `*`, or {}", known.join(", "))))
    }

    /// Returns those of all controllers that run. The ones of the API server do so unless they are excluded by name.
    pub(crate) fn select(
        &self,
        mut all: Vec<Box<dyn Reconciler>>,
        is_api_server_only: bool,
    ) -> Vec<Box<dyn Reconciler>> {
        let of_api_server = names(&controllers::of_api_server(&Default::default()));
        let runs_others = !is_api_server_only && self.0.iter().any(|item| item == "*");
        all.retain(|controller| {
            let name = controller.name();
            let is_named = self.0.iter().any(|item| own_name(item) == name);
            let is_excluded = self.0.iter().any(|item| item.strip_prefix('-').map(own_name) == Some(name));
            !is_excluded && (is_named || runs_others || of_api_server.contains(&name))
        });
        all
    }
}

/// Returns whether an item in the list is `*` or refers to a known controller.
fn is_known(item: &str, known: &[&str]) -> bool {
    item == "*" || known.contains(&own_name(item.strip_prefix('-').unwrap_or(item)))
}
