//! `/apis/steersman.io/v1/trace`: follows a request through the gateway, for `url` or for the rules of an `object`
//! (`KIND/NAMESPACE/NAME`). The user must be allowed to read the object whose rules apply.

use crate::service::Call;
use crate::wire::body::Body;
use http::{Response, StatusCode, Uri};
use steersman_apiserver::access::attributes::{Attributes, Decision};
use steersman_apiserver::status::Failure;
use steersman_application::client::{Client as _, Selection};
use steersman_application::gateway::{Source, Subject, all_entries, trace};
use steersman_application::snapshot::Snapshot;
use steersman_domain::Kind;
use steersman_domain::ports::Scope;

fn parse_url(text: &str) -> Option<Subject> {
    let url: Uri = text.split('#').next()?.parse().ok()?;
    let is_secure = ["http", "https"].iter().position(|scheme| url.scheme_str() == Some(scheme))? == 1;
    Some(Subject::Url {
        is_secure,
        host: url.host()?.trim_end_matches('.').to_ascii_lowercase(),
        port: url.port_u16().unwrap_or(if is_secure { 443 } else { 80 }),
        target: format!("{}?{}", url.path(), url.query().unwrap_or_default()),
    })
}

impl Call<'_> {
    pub(crate) async fn trace(self) -> Result<Response<Body>, Failure> {
        let object = Source::parse(self.query.get("object"));
        let subject = object.clone().map(Subject::Object).or_else(|| parse_url(self.query.get("url")));
        let subject =
            subject.ok_or_else(|| Failure::bad_request("name a URL such as https://shop.example.com/cart"))?;
        let mut snapshot = Snapshot::default();
        let all = |kind| Selection { scope: Scope::kind(kind), ..Selection::default() };
        for selection in [all_entries(), all(Kind::Service), all(Kind::EndpointSlice)] {
            self.api().list(&selection).await?.items.iter().for_each(|stored| snapshot.put(stored));
        }
        let trace = trace(&snapshot, &subject);
        if let Some(key) = object.or(trace.source.clone()).map(|source| source.key()) {
            let names = key.kind_names();
            let kind = Attributes { verb: "get", group: names.group, resource: names.plural, ..Attributes::default() };
            let attrs = Attributes { namespace: key.object_namespace(), name: key.object_name(), ..kind.clone() };
            if let Decision::Denied(reason) = self.server().decide(self.user, &attrs).await? {
                return Err(self.user.forbidden(&kind, &reason));
            }
        }
        Ok(self.json(StatusCode::OK, &serde_json::json!(trace)))
    }
}
