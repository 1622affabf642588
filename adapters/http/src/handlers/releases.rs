//! The endpoints that `steer deploy` calls before it creates a release, below `/apis/steersman.io/v1`.
//!
//! | Path | Purpose | The user must be allowed to |
//! |---|---|---|
//! | `releasekinds?namespace=NAME` | defines the kinds Release and Preview. A cluster gets them with its first release, and a grant cannot create definitions | create releases in that namespace |
//! | `namespaces/NAME/routechecks` | runs the preflight checks on the routes of the record in the body | also list its Secrets, which the checks read |

use crate::call::Call;
use crate::wire::body::Body;
use http::{Response, StatusCode};
use serde_json::json;
use steersman_apiserver::access::attributes::{Attributes, Decision};
use steersman_apiserver::status::Failure;
use steersman_application::controllers::{check_routes, route_check_selections};
use steersman_application::releases::{RELEASE, Record};
use steersman_application::snapshot::Snapshot;

impl Call<'_> {
    pub(crate) async fn define_releases(self) -> Result<Response<Body>, Failure> {
        let namespace = self.query.all("namespace").next().unwrap_or_default();
        self.require_in_namespace("create", &RELEASE.group, &RELEASE.plural, namespace).await?;
        self.server().define_releases().await?;
        Ok(self.json(StatusCode::OK, &json!({"kind": "Status", "apiVersion": "v1", "status": "Success"})))
    }

    pub(crate) async fn check_routes(&self, namespace: &str, body: Body) -> Result<Response<Body>, Failure> {
        self.require_in_namespace("create", &RELEASE.group, &RELEASE.plural, namespace).await?;
        self.require_in_namespace("list", "", "secrets", namespace).await?;
        let record: Record = serde_json::from_slice(&body.read().await?)
            .map_err(|error| Failure::bad_request(format!("invalid release record: {error}")))?;
        let mut snapshot = Snapshot::default();
        self.list_into(&mut snapshot, route_check_selections(namespace)).await?;
        let check = check_routes(&record, namespace, &snapshot, self.api().now())
            .map_err(|error| Failure::bad_request(format!("invalid release record: {error}")))?;
        Ok(self.json(StatusCode::OK, &json!(check)))
    }

    pub(super) async fn require_in_namespace(
        &self,
        verb: &str,
        group: &str,
        resource: &str,
        namespace: &str,
    ) -> Result<(), Failure> {
        let attributes = Attributes { verb, group, resource, namespace, ..Attributes::default() };
        if let Decision::Denied(reason) = self.server().decide(self.user, &attributes).await? {
            return Err(self.user.forbidden(&attributes, &reason));
        }
        Ok(())
    }
}
