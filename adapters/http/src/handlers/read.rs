//! Reads: single objects, and lists with selectors, pagination and revisions.

use crate::call::Call;
use crate::call::render::Renderer;
use crate::wire::body::Body;
use crate::wire::continuation::{Continuation, expired};
use http::{Response, StatusCode};
use steersman_apiserver::address::Address;
use steersman_apiserver::masks::Masks;
use steersman_apiserver::status::Failure;
use steersman_apiserver::versions::events;
use steersman_application::client::{ApiError, Client as _, Selection};
use steersman_domain::Revision;
use steersman_domain::ports::Scope;
use steersman_domain::selector::{FieldRequirement, FieldSelector, Selector};
use steersman_driver::api::{PageQuery, is_selected};
use steersman_kubernetes::schema::selectable_fields;

impl Call<'_> {
    /// Returns one object. Without a revision, returns the current state; with one, the state of
    /// this server, if the revision is 0 or known here. With `resourceVersionMatch=Exact`, which
    /// Kubernetes supports only for lists, returns the object at that revision.
    pub(crate) async fn get(&self, address: &Address) -> Result<Response<Body>, Failure> {
        let key = address.key().ok_or_else(Failure::no_such_path)?;
        let revision = self.list_revision(0, None).await?;
        let stored = match revision {
            (Some(at), _) => self.api().get_at(&key, at).await?,
            (None, true) => self.api().get_local(&key).await?,
            (None, false) => self.api().get(&key).await?,
        };
        let mut stored = self.server().present(&address.wire, stored).await?;
        if let Some(mut masks) = self.masks()? {
            Box::pin(masks.hide(&mut stored)).await?;
        }
        Ok(self.renderer_at(address, revision.0).await.response(StatusCode::OK, &stored))
    }

    /// Returns the masks for the values of Secrets, if the request asks to hide them.
    pub(crate) fn masks(&self) -> Result<Option<Masks<'_>>, Failure> {
        Ok(self.query.flag("hideSecrets")?.then(|| Masks::new(self.server(), Some(self.user))))
    }

    /// Returns a renderer whose tables show the ages at a past revision, if the client has asked for that one.
    async fn renderer_at(&self, address: &Address, at: Option<Revision>) -> Renderer {
        let mut renderer = self.renderer(address);
        if let Some(at) = at.filter(|_| self.query.get("resourceVersionMatch") == "Exact")
            && let Ok(then) = self.api().point(at).await
        {
            renderer.now = then.time.secs();
        }
        renderer
    }

    /// Returns the selection of a list, watch or delete-collection request. A second one applies to
    /// the objects in the version of the request: a webhook may have stored its fields at other paths.
    pub(crate) fn selections(&self, address: &Address) -> Result<(Selection, Option<Selection>), Failure> {
        let mut stored = self.selection(address)?;
        let is_moved = |field: &FieldRequirement| !field.path.starts_with("metadata.");
        if address.wire.converted_kind().is_none() || !stored.fields.0.iter().any(is_moved) {
            return Ok((stored, None));
        }
        let fields = FieldSelector(stored.fields.0.extract_if(.., |field| is_moved(field)).collect());
        Ok((stored, Some(Selection { fields, ..Selection::default() })))
    }

    fn selection(&self, address: &Address) -> Result<Selection, Failure> {
        let labels = Selector::parse(self.query.get("labelSelector")).map_err(Failure::bad_request)?;
        let mut fields = FieldSelector::parse(self.query.get("fieldSelector")).map_err(Failure::bad_request)?;
        if address.is_events_v1() {
            fields = events::selector(fields);
        }
        if let Some(name) = &address.name {
            fields.0.push(FieldRequirement { path: "metadata.name".into(), value: name.clone(), equal: true });
        }
        let all = match &address.wire.dynamic {
            Some(kind) => {
                check_selectable(address, &fields)?;
                kind.scope()
            }
            None => Scope::kind(address.kind),
        };
        Ok(Selection { scope: Scope { namespace: address.namespace.clone(), ..all }, labels, fields })
    }

    /// Returns the revision parameter of a read, if any.
    pub(crate) fn revision(&self) -> Result<Option<Revision>, Failure> {
        match self.query.get("resourceVersion") {
            "" => Ok(None),
            text => text.parse().map(|n| Some(Revision(n))).map_err(|_| {
                Failure::bad_request(format!(
                    "Invalid value: {text:?}: resourceVersion must be a number returned by this server"
                ))
            }),
        }
    }

    /// Returns a list, or a page of one.
    pub(crate) async fn list(&self, address: &Address) -> Result<Response<Body>, Failure> {
        let (selection, converted) = self.selections(address)?;
        // Lists ignore the timeout, but an invalid number is rejected.
        self.query.number("timeoutSeconds")?;
        let limit = usize::try_from(self.query.number("limit")?.unwrap_or(0)).unwrap_or(0);
        let from = match self.query.get("continue") {
            "" => None,
            token => Some(Continuation::decode(address.kind, token)?),
        };
        let now = self.api().now().secs();
        if let Some(from) = from.as_ref().filter(|from| from.is_expired(now, self.api().continue_token_lifetime())) {
            return Err(expired(from));
        }
        let (at, cached) = self.list_revision(limit, from.as_ref()).await?;
        let after = from.as_ref().map(|c| c.after.clone());
        let mut page = match self.api().list_page(&selection, &PageQuery { after, limit, at, cached }).await {
            Ok(page) => page,
            Err(ApiError::Expired(message)) => {
                return Err(from.as_ref().map_or_else(|| ApiError::Expired(message).into(), expired));
            }
            Err(error) => return Err(error.into()),
        };
        self.server().present_all(&address.wire, &mut page.items).await?;
        if let Some(converted) = &converted {
            page.items.retain(|stored| is_selected(converted, stored));
            page.remaining = None;
        }
        if let Some(mut masks) = self.masks()? {
            Box::pin(masks.hide_all(&mut page.items)).await?;
        }
        let since = from.and_then(|from| from.since).or(Some(now));
        let next = page.next.map(|after| Continuation { at: Some(page.revision), after, since });
        Ok(self.renderer_at(address, at).await.list(page.items, page.revision, next.as_ref(), page.remaining))
    }

    /// Returns the revision of a list by the table in Kubernetes' "API concepts", `None` for the
    /// current state, and whether this server's possibly stale state is sufficient.
    async fn list_revision(
        &self,
        limit: usize,
        from: Option<&Continuation>,
    ) -> Result<(Option<Revision>, bool), Failure> {
        let requested = self.revision()?;
        let matching = self.query.get("resourceVersionMatch");
        if let Some(from) = from {
            if requested.is_some_and(|r| r.0 > 0) {
                return Err(Failure::bad_request("specifying resource version is not allowed when using continue"));
            }
            return Ok((from.at, false));
        }
        let forbidden = |reason: &str| Err(Failure::invalid_parameter("resourceVersionMatch", reason));
        match (matching, requested) {
            ("", None) => Ok((None, false)),
            (_, None) => forbidden("resourceVersionMatch is forbidden unless resourceVersion is provided"),
            ("Exact", Some(Revision(0))) => forbidden("\"Exact\" is forbidden for resourceVersion 0"),
            ("Exact", Some(at)) => Ok((Some(at), false)),
            // A limit with a revision but without a match means exactly that revision, for old
            // clients.
            ("", Some(at)) if limit > 0 && at.0 > 0 => Ok((Some(at), false)),
            ("" | "NotOlderThan", Some(at)) => {
                let newest = self.api().newest(at).await?;
                if at > newest {
                    return Err(ApiError::ResourceVersionTooLarge(format!("{at}, current: {newest}")).into());
                }
                Ok((None, true))
            }
            (other, _) => forbidden(&format!("supported values: \"Exact\", \"NotOlderThan\", got {other:?}")),
        }
    }
}

/// Rejects a field selector that a dynamic kind does not support.
fn check_selectable(address: &Address, fields: &FieldSelector) -> Result<(), Failure> {
    let mut supported = vec!["metadata.name", "metadata.namespace"];
    match address.wire.custom_version() {
        Some(version) => supported.extend(version.selectable_fields()),
        None => supported.extend(selectable_fields(address.gvk())),
    }
    let Some(field) = fields.0.iter().find(|field| !supported.contains(&field.path.as_str())) else { return Ok(()) };
    let path = &field.path;
    let plural = &address.wire.plural;
    Err(Failure::bad_request(format!("field label not supported: {path}: {plural} support {}", supported.join(", "))))
}
