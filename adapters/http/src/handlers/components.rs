//! `componentstatuses`: health of the control plane's components. Kubernetes deprecates them, but
//! monitoring tools still read them. Here all components run in one process, so each is as healthy
//! as its dependencies.

use crate::call::Call;
use crate::wire::body::Body;
use crate::wire::negotiate::Format;
use http::{Response, StatusCode};
use serde_json::{Value, json};
use steersman_apiserver::access::attributes::{Attributes, Decision};
use steersman_apiserver::status::Failure;
use steersman_application::client::ApiError;
use steersman_kubernetes::Gvk;
use steersman_kubernetes::table::{IncludeObject, table};

/// Plural, kind, and whether the resource is namespaced.
pub(crate) const RESOURCE: (&str, &str, bool) = ("componentstatuses", "ComponentStatus", false);

impl Call<'_> {
    /// Returns one component, or all of them.
    pub(crate) async fn components(self, name: Option<&str>) -> Result<Response<Body>, Failure> {
        if self.query.flag("watch")? {
            return Err(Failure::method_not_allowed());
        }
        let attrs = Attributes {
            verb: if name.is_some() { "get" } else { "list" },
            resource: RESOURCE.0,
            name: name.unwrap_or_default(),
            ..Attributes::default()
        };
        if let Decision::Denied(reason) = self.server().decide(self.user, &attrs).await? {
            return Err(self.user.forbidden(&attrs, &reason));
        }
        self.warnings.push("v1 ComponentStatus is deprecated in v1.19+".into());
        let mut items = self.component_health().await;
        if let Some(name) = name {
            items.retain(|item| item["metadata"]["name"] == name);
        }
        let value = match (self.format, name, items.as_slice()) {
            (_, Some(name), []) => {
                let message = format!("componentstatuses \"{name}\" not found");
                return Err(Failure::new(StatusCode::NOT_FOUND, "NotFound", message));
            }
            (Format::Table("v1"), _, items) => {
                let include = IncludeObject::from_query(self.query.get("includeObject"));
                table(Gvk::new("", "v1", RESOURCE.1), items, self.api().now().secs(), include)
            }
            (_, Some(_), [item, ..]) => item.clone(),
            (_, None, items) => {
                json!({"kind": "ComponentStatusList", "apiVersion": "v1", "metadata": {}, "items": items})
            }
        };
        Ok(self.json(StatusCode::OK, &value))
    }

    async fn component_health(&self) -> Vec<Value> {
        let leader = match &self.service.config().peers {
            Some(peers) => peers.leader().map(drop),
            None => Ok(()),
        };
        let store = self.api().head().await.map(drop);
        let status = |name: &str, health: &Result<(), ApiError>| {
            let condition = match health {
                Ok(()) => json!({"type": "Healthy", "status": "True", "message": "ok"}),
                Err(error) => json!({"type": "Healthy", "status": "False", "error": error.to_string()}),
            };
            json!({"kind": RESOURCE.1, "apiVersion": "v1", "metadata": {"name": name}, "conditions": [condition]})
        };
        vec![status("controller-manager", &leader), status("scheduler", &leader), status("etcd-0", &store)]
    }
}
