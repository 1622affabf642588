//! `/apis/steersman.io/v1/namespaces/NAMESPACE/inspections/POD`: the sockets of a pod, or with `container` the facts of
//! its program and of each `path`.

use crate::call::Call;
use crate::wire::body::Body;
use http::{Response, StatusCode};
use serde_json::json;
use steersman_apiserver::access::attributes::{Attributes, Decision};
use steersman_apiserver::reader::ServerReader;
use steersman_apiserver::status::Failure;
use steersman_diagnosis::Reader as _;
use steersman_domain::inspection::{MAX_PATH_BYTES, MAX_PATHS, Query};
use steersman_domain::{Key, Kind};

impl Call<'_> {
    pub(crate) async fn inspection(self, namespace: &str, name: &str) -> Result<Response<Body>, Failure> {
        // The nodes of a mirror belong to another cluster.
        if self.service.mirrored().is_some() {
            return Err(Failure::no_such_path());
        }
        let attributes =
            Attributes { verb: "get", resource: "pods", subresource: "log", namespace, name, ..Attributes::default() };
        if let Decision::Denied(reason) = self.server().decide(self.user, &attributes).await? {
            return Err(self.user.forbidden(&attributes, &reason));
        }
        let paths = self.query.all("path").map(str::to_owned).collect();
        let query = Query { container: self.query.get("container").into(), paths };
        if !query.is_bounded() {
            let limits =
                format!("Limit exceeded: specify at most {MAX_PATHS} paths of up to {MAX_PATH_BYTES} bytes each");
            return Err(Failure::invalid_parameter("path", limits));
        }
        if query.container.is_empty() && !query.paths.is_empty() {
            return Err(Failure::invalid_parameter("container", "Required value: the container to inspect"));
        }
        let mut reader = ServerReader::new(self.server().clone());
        reader.user = Some(self.user.clone());
        match reader.inspect(&Key::new(Kind::Pod, namespace, name), &query).await {
            Some(inspection) => Ok(self.json(StatusCode::OK, &json!(inspection))),
            None => {
                Err(Failure::new(StatusCode::NOT_FOUND, "NotFound", format!("no node is able to inspect pod {name:?}")))
            }
        }
    }
}
