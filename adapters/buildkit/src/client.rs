//! The calls that this client makes.

use crate::error::BuildError;
use crate::grpc::{CHUNK_BYTES, Receiver, Sender, WINDOW_BYTES};
use crate::options::{Options, Secrets};
use crate::ports::BuildHost;
use crate::progress::Progress;
use crate::session::{METHODS, Session};
use crate::wire::{Data, Name, ReadRequest, ReadResponse, SolveResponse, Status};
use bytes::{Bytes, BytesMut};
use futures_util::future::try_join;
use futures_util::{Stream, TryStreamExt as _, stream};
use h2::client::{ResponseFuture, SendRequest};
use http::{Request, header};
use prost::Message;
use serde::Deserialize;
use steersman_compose::model::Build;
use steersman_domain::ports::ImageBlob;
use steersman_network::grpc::check_status;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, DuplexStream};

const CONTROL: &str = "/moby.buildkit.v1.Control";

/// An image in BuildKit's content store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BuiltImage {
    /// The digest of its manifest.
    pub digest: String,
    /// The configuration, followed by the uncompressed layers from the bottom up.
    pub blobs: Vec<ImageBlob>,
}

#[derive(Deserialize)]
struct Manifest {
    config: ImageBlob,
    /// An image without files has `null` here.
    layers: Option<Vec<ImageBlob>>,
}

/// A connection to buildkitd. Clones share it.
#[derive(Clone, Debug)]
pub struct Client(SendRequest<Bytes>);

async fn receive(response: ResponseFuture) -> Result<Receiver, BuildError> {
    let (head, body) = response.await?.into_parts();
    check_status(&head.headers)?;
    Ok(Receiver::new(body))
}

impl Client {
    /// Starts HTTP/2 on a stream to buildkitd. A task serves the connection until the last clone is dropped.
    ///
    /// # Errors
    /// When the stream ends.
    pub async fn connect(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> Result<Self, BuildError> {
        let mut builder = h2::client::Builder::new();
        builder.initial_window_size(WINDOW_BYTES).initial_connection_window_size(4 * WINDOW_BYTES);
        let (sender, connection) = builder.handshake(stream).await?;
        // The calls report its errors.
        tokio::spawn(connection);
        Ok(Client(sender))
    }

    /// Builds an image. `id` must be unique to this build. BuildKit keeps a copy of the context for each `context_key`,
    /// and asks only for the files that have changed since then.
    ///
    /// # Errors
    /// See [`BuildError`].
    pub async fn build(
        &self,
        id: &str,
        context_key: &str,
        build: &Build,
        secrets: Secrets,
        host: &dyn BuildHost,
    ) -> Result<BuiltImage, BuildError> {
        let options = Options::new(build, host)?;
        let request = options.solve_request(id);
        let session = Session::new(id, options, secrets, &build.ssh, host).await?;
        let solving = async {
            let mut response = self.call(&format!("{CONTROL}/Solve"), &request).await?;
            response.one::<SolveResponse>().await
        };
        // The logs of a failed step arrive after its error.
        let building = async { tokio::join!(solving, self.show_progress(id, host)).0 };
        let response = tokio::select! {
            biased;
            response = building => response,
            ended = self.tunnel(id, context_key, &session) => {
                Err(ended.err().unwrap_or_else(|| BuildError::Connection("it ended the session".into())))
            }
        };
        let digest = response?.exported.remove("containerimage.digest");
        let digest = digest.ok_or_else(|| BuildError::protocol("the result has no image"))?;
        let json: BytesMut = self.read_blob(&digest).await?.try_collect().await?;
        let Manifest { config, layers } = serde_json::from_slice(&json).map_err(BuildError::protocol)?;
        Ok(BuiltImage { digest, blobs: [vec![config], layers.unwrap_or_default()].concat() })
    }

    /// Reads a blob from BuildKit's content store.
    ///
    /// # Errors
    /// When there is no such blob.
    pub async fn read_blob(
        &self,
        digest: &str,
    ) -> Result<impl Stream<Item = Result<Bytes, BuildError>> + Send + use<>, BuildError> {
        let request = ReadRequest { digest: digest.to_owned(), ..ReadRequest::default() };
        let receiver = self.call("/containerd.services.content.v1.Content/Read", &request).await?;
        Ok(stream::try_unfold(receiver, |mut receiver| async move {
            Ok(receiver.next::<ReadResponse>().await?.map(|chunk| (chunk.data, receiver)))
        }))
    }

    async fn show_progress(&self, id: &str, host: &dyn BuildHost) -> Result<(), BuildError> {
        let mut updates = self.call(&format!("{CONTROL}/Status"), &Name { name: id.to_owned() }).await?;
        let mut progress = Progress::default();
        while let Some(status) = updates.next::<Status>().await? {
            progress.update(status).iter().for_each(|line| host.print(line));
        }
        Ok(())
    }

    /// Serves BuildKit's calls, which arrive as a second HTTP/2 connection inside the `Session` call.
    async fn tunnel(&self, id: &str, context_key: &str, session: &Session<'_>) -> Result<(), BuildError> {
        let mut headers =
            vec![("x-docker-expose-session-uuid", id), ("x-docker-expose-session-sharedkey", context_key)];
        headers.extend(METHODS.map(|method| ("x-docker-expose-session-grpc-method", method)));
        let (sender, response) = self.open(&format!("{CONTROL}/Session"), &headers).await?;
        let (inner, outer) = tokio::io::duplex(2 * CHUNK_BYTES);
        tokio::select! {
            relayed = relay(outer, sender, response) => relayed,
            served = session.serve(inner) => served,
        }
    }

    async fn call(&self, method: &str, request: &impl Message) -> Result<Receiver, BuildError> {
        let (mut sender, response) = self.open(method, &[]).await?;
        sender.send(request).await?;
        sender.close()?;
        receive(response).await
    }

    async fn open(&self, method: &str, headers: &[(&str, &str)]) -> Result<(Sender, ResponseFuture), BuildError> {
        let mut request = Request::post(format!("http://buildkit{method}"))
            .header(header::CONTENT_TYPE, "application/grpc")
            .header(header::TE, "trailers");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(()).map_err(|error| BuildError::Invalid(error.to_string()))?;
        let (response, body) = self.0.clone().ready().await?.send_request(request, false)?;
        Ok((Sender(body), response))
    }
}

async fn relay(stream: DuplexStream, mut sender: Sender, response: ResponseFuture) -> Result<(), BuildError> {
    let (mut reader, mut writer) = tokio::io::split(stream);
    let closed = |error: std::io::Error| BuildError::Connection(error.to_string());
    let outgoing = async {
        let mut buffer = BytesMut::with_capacity(CHUNK_BYTES);
        while reader.read_buf(&mut buffer).await.map_err(closed)? > 0 {
            sender.send(&Data { data: buffer.split().freeze() }).await?;
            buffer.reserve(CHUNK_BYTES);
        }
        Ok(())
    };
    let incoming = async {
        let mut receiver = receive(response).await?;
        while let Some(Data { data }) = receiver.next().await? {
            writer.write_all(&data).await.map_err(closed)?;
        }
        writer.shutdown().await.map_err(closed)
    };
    try_join(outgoing, incoming).await.map(drop)
}
