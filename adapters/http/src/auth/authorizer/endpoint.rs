//! Authorization of the endpoints that are not objects: by the groups in their row, else by RBAC.

use crate::auth::access::Equivalent;
use crate::auth::attributes::{Attributes, Decision, verb};
use crate::auth::rbac::Permission;
use crate::auth::user::User;
use crate::routing::endpoint::Endpoint;
use crate::routing::path::PathParams;
use crate::service::{ApiService, Call};
use crate::wire::error::Failure;
use http::Method;

impl ApiService {
    /// Returns whether RBAC gives a user a permission in the whole cluster.
    pub(crate) async fn is_granted(&self, user: &User, wanted: Permission<'_>) -> Result<bool, Failure> {
        Ok(self.rbac().policy(self.api()).await?.find(user, "", wanted).is_some())
    }

    /// Returns whether a user is in `system:masters` or has a role such as `cluster-admin`.
    pub(crate) async fn is_admin(&self, user: &User) -> Result<bool, Failure> {
        Ok(user.is_master() || self.is_granted(user, Permission::on_everything("*")).await?)
    }
}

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
                return match self.service.decide(self.user, &attrs).await? {
                    Decision::Allowed(_) => Ok(()),
                    Decision::Denied(reason) => Err(self.user.forbidden(&attrs, &reason)),
                };
            }
        };
        if self.service.is_granted(self.user, wanted).await? { Ok(()) } else { Err(denied) }
    }
}
