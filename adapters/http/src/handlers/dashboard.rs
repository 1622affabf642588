//! Sign-in links to this server's dashboard, which has its own listener.

use crate::call::Call;
use crate::call::decode::{media_type, parse};
use crate::wire::body::Body;
use crate::wire::error::json_response;
use http::{Response, StatusCode};
use serde_json::json;
use steersman_apiserver::access::user::User;
use steersman_apiserver::status::Failure;

impl Call<'_> {
    /// `POST {view}` returns `{url}`, a sign-in link for the requesting user. With `view` the
    /// session is read-only.
    pub(crate) async fn dashboard_link(&self, body: Body) -> Result<Response<Body>, Failure> {
        let dashboard = self.service.dashboard().get().ok_or_else(|| {
            let message =
                "this server has no dashboard: start it with `--dashboard ADDR`, or without `--dashboard off`";
            Failure::not_supported(message)
        })?;
        // A session from a link would outlast the revocation of the user's token.
        if !self.user.can_read() {
            let place = dashboard.url().unwrap_or_else(|| "the dashboard".to_owned());
            return Err(Failure::forbidden(format!(
                "User \"{}\" may not create a sign-in link: open {place} and sign in with the `token` of your \
                 kubeconfig. If the dashboard has a loopback address, open it on the server's host",
                self.user.name
            )));
        }
        let bytes = body.read().await?;
        let (request, _) = parse(media_type(self.headers), &bytes)?;
        let user = if request["view"] == true { User::viewer(&self.user.name) } else { self.user.clone() };
        let url = dashboard
            .issue(&user)
            .map_err(|reason| Failure::new(StatusCode::SERVICE_UNAVAILABLE, "Unavailable", reason))?;
        Ok(json_response(StatusCode::CREATED, &json!({"url": url})))
    }
}
