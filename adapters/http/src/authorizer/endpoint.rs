//! Authorization of the endpoints that are not objects: by the groups in their row, else by RBAC.

use crate::auth::attributes::verb;
use crate::call::Call;
use crate::routing::access::Equivalent;
use crate::routing::endpoint::Endpoint;
use crate::routing::path::PathParams;
use http::Method;
use steersman_apiserver::access::attributes::{Attributes, Decision};
use steersman_apiserver::access::rbac::Permission;
use steersman_apiserver::status::Failure;

impl Call<'_> {
    /// Returns an error unless the user may use an endpoint.
    pub(crate) async fn authorize_endpoint(&self, endpoint: &Endpoint, path: &PathParams) -> Result<(), Failure> {
        let Err(denied) = endpoint.access.check(self.user, path) else { return Ok(()) };
        let method = if *self.method == Method::HEAD { "get".into() } else { self.method.as_str().to_lowercase() };
        let wanted = match endpoint.access.equivalent() {
            Equivalent::Nothing => return Err(denied),
            Equivalent::Path => Permission::Path { verb: &method, path: self.uri.path() },
            Equivalent::Everything(verb) => Permission::on_everything(verb),
            Equivalent::Resource => {
                let [group, _, resource, subresource] = endpoint.label;
                let verb = verb(self.method, false, false);
                let namespace = path.get("namespace");
                let attrs = Attributes { verb, group, resource, subresource, namespace, ..Attributes::default() };
                return match self.server().decide(self.user, &attrs).await? {
                    Decision::Allowed(_) => Ok(()),
                    Decision::Denied(reason) => Err(self.user.forbidden(&attrs, &reason)),
                };
            }
        };
        if self.server().is_granted(self.user, wanted).await? { Ok(()) } else { Err(denied) }
    }
}
