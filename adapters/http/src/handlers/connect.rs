//! The subresources `exec`, `attach` and `portforward` of pods, and the endpoints through which
//! agents and other servers take part in their streams.

use crate::call::Call;
use crate::node::request_codec::Open;
use crate::node::stream_link::LinkBuilder;
use crate::streams::channels::{V1, V1_BASE64, V4, V4_BASE64, V5};
use crate::streams::command::Command;
use crate::streams::dialer::Dialer;
use crate::streams::ports::{self, MAX_PORTS, PORT_FORWARD, TUNNELED_SPDY};
use crate::streams::socket::{Transport, Upgrade};
use crate::wire::body::Body;
use http::Response;
use std::sync::Arc;
use steersman_apiserver::address::Address;
use steersman_apiserver::status::Failure;
use steersman_application::client::{ApiError, Client as _};
use steersman_domain::ports::{PodStream, StdioOptions, StreamTarget, TerminalSize};
use steersman_domain::{Key, Pod};
use steersman_driver::api::streams::container_of;

/// A request extension that refuses exec, attach, port-forward and the proxy. A site that forwards
/// the requests of browsers sets it, so that no pod can serve content from the site's origin.
#[derive(Clone, Copy, Debug)]
pub struct WithoutStreams;

impl Call<'_> {
    /// Returns an error if the request may not reach into pods, regardless of its user.
    pub(crate) fn check_streams_allowed(&self) -> Result<(), Failure> {
        match self.extensions.get::<WithoutStreams>() {
            Some(_) => Err(Failure::forbidden(
                "the dashboard does not proxy connections to pods: use the API server's address",
            )),
            None => Ok(()),
        }
    }

    pub(super) async fn pod(&self, key: &Key) -> Result<Arc<Pod>, Failure> {
        self.api().get(key).await?.typed::<Pod>().cloned().ok_or_else(Failure::no_such_path)
    }

    /// Runs a command in a container, or attaches to its main process.
    pub(crate) async fn exec_or_attach(mut self, address: &Address) -> Result<Response<Body>, Failure> {
        self.check_streams_allowed()?;
        let pod = self.pod(&address.partial_key()).await?;
        let container = container_of(&pod, self.query.get("container"))?;
        let dialer = Dialer::new(self.service, &pod)?;
        let has_terminal = self.query.flag("tty")?;
        let stdio = StdioOptions {
            stdin: self.query.flag("stdin")?,
            stdout: self.query.flag("stdout")?,
            stderr: self.query.flag("stderr")? && !has_terminal,
            terminal: has_terminal.then(TerminalSize::default),
        };
        if !(stdio.stdin || stdio.stdout || stdio.stderr) {
            return Err(Failure::bad_request("you must specify at least 1 of stdin, stdout, stderr"));
        }
        let target = match self.action()? {
            _ if address.subresource != "exec" => StreamTarget::Attach { container, stdio },
            Some(action) => {
                let request = Box::pin(self.authorize_action(address, &pod, container, action)).await?;
                StreamTarget::Action { request: Box::new(request), stdio }
            }
            None => {
                let command: Vec<String> = self.query.all("command").map(String::from).collect();
                if command.first().is_none_or(String::is_empty) {
                    return Err(Failure::bad_request("you must specify at least one command for the container"));
                }
                StreamTarget::Exec { container, command, stdio }
            }
        };
        let upgrade = Upgrade::of(self.headers, self.extensions, self.grant)?;
        let command = Command::in_pod(dialer, target, stdio);
        let stopping = self.service.stopping();
        Ok(match upgrade.transport {
            Transport::Spdy => {
                let protocol = upgrade.negotiate(&[V4])?;
                upgrade.accept(protocol, stopping, move |messages| command.over_spdy(messages))
            }
            Transport::WebSocket => {
                let protocol = upgrade.negotiate(&[V5, V4, V4_BASE64, V1, V1_BASE64])?;
                upgrade.accept(protocol, stopping, move |messages| command.over_websocket(protocol, messages))
            }
        })
    }

    /// Forwards connections to the ports of a pod.
    pub(crate) async fn port_forward(&self, address: &Address) -> Result<Response<Body>, Failure> {
        self.check_streams_allowed()?;
        let parse = |text: &str| {
            let invalid = || Failure::bad_request(format!("invalid port {text:?}: must be between 1 and 65535"));
            text.parse::<u16>().ok().filter(|port| *port > 0).ok_or_else(invalid)
        };
        let listed = self.query.all("ports").flat_map(|list| list.split(',')).filter(|port| !port.is_empty());
        let listed = listed.map(parse).collect::<Result<Vec<_>, _>>()?;
        let dialer = Dialer::new(self.service, &*self.pod(&address.partial_key()).await?)?;
        let upgrade = Upgrade::of(self.headers, self.extensions, self.grant)?;
        let stopping = self.service.stopping();
        let protocol = match upgrade.transport {
            Transport::Spdy => upgrade.negotiate(&[PORT_FORWARD])?,
            Transport::WebSocket => upgrade.negotiate(&[TUNNELED_SPDY, V4, V4_BASE64, V1, V1_BASE64])?,
        };
        if matches!(protocol, PORT_FORWARD | TUNNELED_SPDY) {
            return Ok(upgrade.accept(protocol, stopping, move |messages| ports::over_spdy(dialer, messages)));
        }
        if !(1..=MAX_PORTS).contains(&listed.len()) {
            return Err(Failure::bad_request(format!("the query parameter ports must list 1 to {MAX_PORTS} ports")));
        }
        Ok(upgrade.accept(protocol, stopping, move |messages| ports::over_channels(dialer, listed, protocol, messages)))
    }

    /// Accepts the link that an agent was asked to open (`POST …/streams/ID`).
    pub(crate) fn accept_agent_stream(&self, node: &str, id: &str, body: Body) -> Result<Response<Body>, Failure> {
        let relay = self.service.config().relay.as_ref().ok_or_else(Failure::no_such_path)?;
        relay.accept_stream(node, id, body).map(Response::new).ok_or_else(Failure::no_such_path)
    }

    /// Opens a stream for another server, to which the node is not connected (`POST …/podstreams`).
    pub(crate) fn serve_peer_stream(&self, node: &str, body: Body) -> Result<Response<Body>, Failure> {
        let api = self.api().clone();
        let node = node.to_owned();
        self.serve_link(
            body,
            Open::into_node_request,
            move |request| async move { api.open_stream(&node, &request).await },
        )
    }

    /// Opens the stream by which an agent gets an image from other nodes (`POST …/images`).
    pub(crate) fn serve_image_stream(&self, node: &str, body: Body) -> Result<Response<Body>, Failure> {
        let api = self.api().clone();
        let node = node.to_owned();
        self.serve_link(
            body,
            Open::into_image_request,
            move |request| async move { api.open_image(&node, &request).await },
        )
    }

    /// Serves the stream that the client requests on a link, until it ends or the server stops.
    fn serve_link<R, F>(
        &self,
        body: Body,
        decode: fn(Open) -> Option<R>,
        open: impl FnOnce(R) -> F + Send + 'static,
    ) -> Result<Response<Body>, Failure>
    where
        R: Send + 'static,
        F: Future<Output = Result<PodStream, ApiError>> + Send + 'static,
    {
        self.check_streams_allowed()?;
        let (link, response) = LinkBuilder::new();
        let mut stopping = self.service.stopping();
        let serve = link.connect(body).serve(decode, open);
        tokio::spawn(async move {
            tokio::select! {
                () = serve => {}
                _ = stopping.wait_for(|stop| *stop) => {}
            }
        });
        Ok(Response::new(response))
    }
}
