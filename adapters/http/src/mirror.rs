//! The API of a read-only copy of another cluster: it refuses writes, fetches logs and usage from the source, and warns
//! where the copy is incomplete.

use crate::call::Call;
use crate::routing::endpoints::Route;
use crate::service::Mirrored;
use crate::wire::body::Body;
use bytes::Bytes;
use http::{Method, Request, Response, header};
use steersman_apiserver::status::Failure;
use steersman_application::client::ApiError;
use steersman_diagnosis::Collection;
use steersman_domain::Time;

/// The endpoints whose POST changes no object.
const QUESTIONS: [&str; 4] =
    ["dashboardlinks", "selfsubjectreviews", "selfsubjectaccessreviews", "selfsubjectrulesreviews"];

impl Call<'_> {
    /// Applies the rules of a mirror before the handler. Returns the response, if it is the source's.
    pub(crate) async fn pass_mirror(
        &mut self,
        mirror: &Mirrored,
        route: Option<&Route>,
    ) -> Result<Option<Response<Body>>, Failure> {
        let is_read = matches!(*self.method, Method::GET | Method::HEAD);
        let (is_allowed, is_live) = match route {
            Some(Route::Object(address)) => (is_read && !address.is_connect(), address.subresource == "log"),
            Some(Route::Endpoint(it, _)) => {
                (is_read || QUESTIONS.contains(&it.label[2]), it.label[0] == "metrics.k8s.io")
            }
            None => (is_read, false),
        };
        {
            let coverage = mirror.coverage.borrow();
            if !is_allowed {
                let message = format!(
                    "this is a read-only mirror of {}: send this request to the source cluster",
                    coverage.source
                );
                return Err(Failure::forbidden(message));
            }
            if let Some(Route::Object(address)) = route {
                let collection = Collection::of(&address.partial_key());
                if let Some(reason) = coverage.refusal(&collection) {
                    return Err(Failure::forbidden(format!("{} are not mirrored: {reason}", address.wire.plural)));
                }
                self.warnings.extend(coverage.caveats(&collection, address.wire.namespaced));
            }
            let times = ["at", "from", "to"].into_iter().filter_map(|name| Time::parse(self.query.get(name)).ok());
            self.warnings.extend(times.map(Some).chain([None]).filter_map(|at| coverage.staleness(at)));
        }
        if !is_live {
            return Ok(None);
        }
        // The roles in the store are the source's, and give nothing here.
        if !self.user.can_read() {
            return Err(Failure::forbidden(format!("User {:?} may not use the mirror", self.user.name)));
        }
        let target = self.uri.path_and_query().map_or("", |target| target.as_str());
        let request =
            Request::get(target).body(Bytes::new()).map_err(|error| Failure::bad_request(error.to_string()))?;
        let (parts, body) = mirror.source.0.send(request).await.map_err(ApiError::Unavailable)?.into_parts();
        let mut response = Response::new(body);
        *response.status_mut() = parts.status;
        response
            .headers_mut()
            .extend(parts.headers.get(header::CONTENT_TYPE).map(|it| (header::CONTENT_TYPE, it.clone())));
        Ok(Some(response))
    }
}
