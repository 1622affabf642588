//! `POST /apis/steersman.io/v1/backups`: writes, lists and restores the backups in the server's repository.

use crate::call::Call;
use crate::wire::body::Body;
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http::{HeaderValue, Response, header};
use steersman_apiserver::status::Failure;
use tokio::sync::mpsc;

impl Call<'_> {
    /// Responds at once, and then with a line for each step, since a request may take hours.
    pub(crate) async fn backups(self, body: Body) -> Result<Response<Body>, Failure> {
        if !self.server().is_admin(self.user).await? {
            return Err(Failure::forbidden(format!("User \"{}\" may not access cluster backups", self.user.name)));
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
}
