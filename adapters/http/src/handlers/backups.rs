//! `/apis/steersman.io/v1/backups`. `GET` lists the backups in the server's folder and in the repository. `POST` writes,
//! lists and restores those in the repository.

use crate::call::Call;
use crate::wire::body::Body;
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http::{HeaderValue, Method, Response, StatusCode, header};
use serde_json::json;
use std::time::Duration;
use steersman_apiserver::status::Failure;
use steersman_application::backups::listing::{Listing, StoreListing};
use steersman_application::client::{Client as _, Selection};
use steersman_domain::ports::Scope;
use steersman_domain::{Kind, PersistentVolume};
use tokio::sync::mpsc;

/// How long a listing waits for the repository. restic retries an unreachable one for many minutes.
const REPOSITORY_TIMEOUT: Duration = Duration::from_secs(20);

impl Call<'_> {
    /// Responds at once, and then with a line for each step, since a request may take hours.
    pub(crate) async fn backups(self, body: Body) -> Result<Response<Body>, Failure> {
        let is_listing = self.method != Method::POST;
        let is_viewer_listing = is_listing && self.user.can_read();
        if !is_viewer_listing && !self.server().is_admin(self.user).await? {
            return Err(Failure::forbidden(format!("User \"{}\" may not access cluster backups", self.user.name)));
        }
        if is_listing {
            return Ok(self.json(StatusCode::OK, &json!(self.backup_listing().await?)));
        }
        let Some(backups) = self.service.backups() else {
            return Err(Failure::not_supported(
                "this server has no backup repository: start it with --backup-repository. The backups in its folder \
                 restore only the whole cluster, with `steer backup restore latest` after `steer down`",
            ));
        };
        let request = body.read().await?;
        let (sender, mut receiver) = mpsc::unbounded_channel::<String>();
        let mut stopping = self.service.stopping();
        tokio::spawn(async move {
            tokio::select! {
                biased;
                _ = stopping.wait_for(|stop| *stop) => {}
                () = sender.closed() => {}
                () = backups.serve(&request, sender.clone()) => {}
            }
        });
        let lines = stream::poll_fn(move |context| receiver.poll_recv(context));
        let mut response = Response::new(Body::stream(lines.map(|line| Ok(Bytes::from(format!("{line}\n"))))));
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/x-ndjson"));
        Ok(response)
    }

    async fn backup_listing(&self) -> Result<Listing, Failure> {
        let mut stores = Vec::new();
        if let Some(repository) = self.service.backups() {
            let listed = tokio::time::timeout(REPOSITORY_TIMEOUT, repository.list()).await;
            let listed = match listed {
                Ok(listed) => listed.map_err(|error| error.to_string()),
                Err(_) => Err("the repository did not respond in time".to_owned()),
            };
            stores.push(StoreListing::new(repository.location(), None, listed));
        }
        if let Some(folder) = self.service.backup_folder() {
            let listed = folder.store.list().await.map_err(|error| error.to_string());
            stores.push(StoreListing::new(folder.store.location(), Some(folder.server.clone()), listed));
        }
        let selection = Selection { scope: Scope::kind(Kind::PersistentVolume), ..Selection::default() };
        let volumes = self.api().list(&selection).await?.items;
        let claims = volumes.iter().filter_map(|stored| {
            let claim = stored.typed::<PersistentVolume>()?.spec.claim_ref.as_ref()?;
            Some((stored.key.name.to_string(), format!("{}/{}", claim.namespace, claim.name)))
        });
        let claims = claims.collect();
        let cluster = self.api().namespace_uid("kube-system").await?.unwrap_or_default();
        Ok(Listing::new(stores, &cluster.0, &claims))
    }
}
