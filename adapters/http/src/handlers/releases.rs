//! `POST /apis/steersman.io/v1/releasekinds?namespace=NAME`: defines the kinds Release and Preview, for a user who may
//! create releases in that namespace. A cluster gets them with its first release, and a grant may create no definition.

use crate::call::Call;
use crate::wire::body::Body;
use http::{Response, StatusCode};
use serde_json::json;
use steersman_apiserver::access::attributes::{Attributes, Decision};
use steersman_apiserver::status::Failure;
use steersman_application::releases::RELEASE;

impl Call<'_> {
    pub(crate) async fn define_releases(self) -> Result<Response<Body>, Failure> {
        let namespace = self.query.all("namespace").next().unwrap_or_default();
        let attributes = Attributes {
            verb: "create",
            group: &RELEASE.group,
            resource: &RELEASE.plural,
            namespace,
            ..Attributes::default()
        };
        if let Decision::Denied(reason) = self.server().decide(self.user, &attributes).await? {
            return Err(self.user.forbidden(&attributes, &reason));
        }
        self.server().define_releases().await?;
        Ok(self.json(StatusCode::OK, &json!({"kind": "Status", "apiVersion": "v1", "status": "Success"})))
    }
}
