//! The services that BuildKit calls during a build.

use crate::base_images::BaseImages;
use crate::context::{self, Filter};
use crate::error::BuildError;
use crate::grpc::{Receiver, Sender, UNIMPLEMENTED, WINDOW_BYTES};
use crate::options::{Options, Secrets};
use crate::ports::BuildHost;
use crate::ssh::Agents;
use crate::wire::{Credentials, Data, Empty, Name, Serving};
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use h2::RecvStream;
use h2::server::SendResponse;
use http::{HeaderMap, Request, Response, header};
use std::collections::BTreeMap;
use steersman_domain::canonical_registry;
use steersman_domain::ports::IDENTITY_TOKEN_USER;
use tokio::io::DuplexStream;

const HEALTH: &str = "/grpc.health.v1.Health/Check";
const FILES: &str = "/moby.filesync.v1.FileSync/DiffCopy";
const CREDENTIALS: &str = "/moby.filesync.v1.Auth/Credentials";
const SECRET: &str = "/moby.buildkit.secrets.v1.Secrets/GetSecret";
const CHECK_AGENT: &str = "/moby.sshforward.v1.SSH/CheckAgent";
const FORWARD_AGENT: &str = "/moby.sshforward.v1.SSH/ForwardAgent";
const POLICY: &str = "/moby.buildkit.v1.sourcepolicy.policysession.PolicyVerifier/CheckPolicy";
const BLOB_INFO: &str = "/containerd.services.content.v1.Content/Info";
const READ_BLOB: &str = "/containerd.services.content.v1.Content/Read";

/// The methods that the client announces.
pub(crate) const METHODS: [&str; 9] =
    [HEALTH, FILES, CREDENTIALS, SECRET, CHECK_AGENT, FORWARD_AGENT, POLICY, BLOB_INFO, READ_BLOB];

/// The status of a healthy gRPC server.
const SERVING: i32 = 1;

pub(crate) struct Session<'a> {
    options: Options,
    secrets: Secrets,
    agents: Agents,
    base_images: BaseImages<'a>,
    host: &'a dyn BuildHost,
}

/// Returns the values of a header. BuildKit encodes them if one is not ASCII.
fn values(headers: &HeaderMap, name: &str) -> Vec<String> {
    let is_encoded = headers.contains_key(format!("{name}-encoded"));
    let decode = |value: &[u8]| match form_urlencoded::parse(value).next() {
        Some((text, _)) if is_encoded => text.into_owned(),
        _ => String::from_utf8_lossy(value).into_owned(),
    };
    headers.get_all(name).iter().map(|value| decode(value.as_bytes())).collect()
}

impl<'a> Session<'a> {
    pub(crate) async fn new(
        id: &'a str,
        options: Options,
        secrets: Secrets,
        ssh: &BTreeMap<String, String>,
        host: &'a dyn BuildHost,
    ) -> Result<Self, BuildError> {
        let agents = Agents::start(ssh).await?;
        Ok(Session { options, secrets, agents, base_images: BaseImages::new(id, host), host })
    }

    /// Answers calls until BuildKit closes the connection.
    pub(crate) async fn serve(&self, stream: DuplexStream) -> Result<(), BuildError> {
        let mut builder = h2::server::Builder::new();
        builder.initial_window_size(WINDOW_BYTES).initial_connection_window_size(WINDOW_BYTES);
        let mut connection = builder.handshake::<_, Bytes>(stream).await?;
        let mut calls = FuturesUnordered::new();
        loop {
            tokio::select! {
                accepted = connection.accept() => match accepted.transpose()? {
                    Some((request, response)) => calls.push(self.answer(request, response)),
                    None => return Ok(()),
                },
                Some(()) = calls.next() => {}
            }
        }
    }

    async fn answer(&self, request: Request<RecvStream>, mut response: SendResponse<Bytes>) {
        let (head, body) = request.into_parts();
        let headers = Response::builder().header(header::CONTENT_TYPE, "application/grpc").body(());
        // An error means that BuildKit has cancelled the call.
        let Ok(stream) = response.send_response(headers.expect("the header is valid"), false) else { return };
        let mut sender = Sender(stream);
        let method = head.uri.path();
        if !METHODS.contains(&method) {
            return sender.finish_with(UNIMPLEMENTED, method);
        }
        let result = self.dispatch(method, &head.headers, Receiver::new(body), &mut sender).await;
        sender.finish(result);
    }

    async fn dispatch(
        &self,
        method: &str,
        headers: &HeaderMap,
        mut receiver: Receiver,
        sender: &mut Sender,
    ) -> Result<(), BuildError> {
        match method {
            FILES => {
                let name = values(headers, "dir-name").concat();
                let root = self.options.directories.get(&name);
                let root = root.ok_or_else(|| BuildError::NotFound(format!("the build has no context {name}")))?;
                let filter = Filter {
                    includes: values(headers, "include-patterns"),
                    excludes: values(headers, "exclude-patterns"),
                    followed: values(headers, "followpaths"),
                };
                context::send(root, filter, receiver, sender).await
            }
            SECRET => {
                let Name { name } = receiver.one().await?;
                let value = self.secrets.get(&name).ok_or_else(|| BuildError::NotFound(format!("secret {name}")))?;
                sender.send(&Data { data: value.clone().into() }).await
            }
            CREDENTIALS => sender.send(&self.credentials(&receiver.one::<Name>().await?.name)?).await,
            CHECK_AGENT => {
                self.agents.socket(&receiver.one::<Name>().await?.name)?;
                sender.send(&Empty {}).await
            }
            FORWARD_AGENT => self.agents.forward(&values(headers, "buildkit.ssh.id").concat(), receiver, sender).await,
            POLICY => sender.send(&self.base_images.decide(receiver.one().await?).await?).await,
            BLOB_INFO => sender.send(&self.base_images.info(receiver.one::<Name>().await?.name)?).await,
            READ_BLOB => self.base_images.read(receiver.one().await?, sender).await,
            _ => sender.send(&Serving { status: SERVING }).await,
        }
    }

    fn credentials(&self, host: &str) -> Result<Credentials, BuildError> {
        let Some(found) = self.host.credentials(&canonical_registry(host))? else { return Ok(Credentials::default()) };
        // Without a user name, BuildKit treats the secret as a refresh token.
        let username = if found.username == IDENTITY_TOKEN_USER { String::new() } else { found.username };
        Ok(Credentials { username, secret: found.password })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn header_values_are_decoded_only_if_buildkit_says_so() {
        let mut headers = HeaderMap::new();
        headers.append("followpaths", "caf%C3%A9+menu".parse().unwrap());
        headers.append("followpaths", "a%3Db".parse().unwrap());
        assert_eq!(values(&headers, "followpaths"), ["caf%C3%A9+menu", "a%3Db"]);
        headers.insert("followpaths-encoded", "1".parse().unwrap());
        assert_eq!(values(&headers, "followpaths"), ["café menu", "a=b"]);
    }
}
