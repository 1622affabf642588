//! `steer mirror`: serves a read-only copy of a cluster or a dump, with its history and a dashboard.

use crate::server::findings_flags::FindingsFlags;
use crate::server::settings::size;
use crate::server::token_file;
use anyhow::Context as _;
use bytes::Bytes;
use clap::Args;
use hyper::{Request, Response};
use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use steersman::domain::Str;
use steersman::domain::ports::Store;
use steersman::{Cluster, Retention};
use steersman_cli::client::{ApiRequest, ClientFlags, StatusError};
use steersman_cli::dump::Dump;
use steersman_cli::mirror::{self, Recorder, Source};
use steersman_cli::out;
use steersman_diagnosis::Coverage;
use steersman_domain::spans;
use steersman_http::{Body, ForeignClient, Mirrored, Transport};
use steersman_serving::DashboardAddress;
use steersman_serving::dashboard;
use steersman_serving::stop::{self, StopSignals};
use steersman_store::{MemoryStore, SqlStore, write_whole};
use tokio::sync::watch;

/// The arguments of `mirror`.
#[derive(Debug, Args)]
pub(crate) struct Mirror {
    /// Read the output of `kubectl get -o yaml` or `kubectl cluster-info dump` instead of a cluster; can be repeated
    #[arg(short, long = "filename", value_name = "FILE|DIR|-", conflicts_with_all = ["kubeconfig", "context", "namespace", "history_retention", "history_size"])]
    files: Vec<PathBuf>,
    /// Mirror only this namespace, plus cluster-scoped objects; can be repeated
    #[arg(short, long, value_name = "NAME", value_parser = namespace)]
    namespace: Vec<Str>,
    /// How long to keep change history
    #[arg(long, value_name = "TIME", default_value = "24h", value_parser = retention)]
    history_retention: Duration,
    /// Maximum size of the change history, measured as JSON. The oldest changes are dropped first
    #[arg(long, value_name = "SIZE", default_value = "256Mi", value_parser = size)]
    history_size: u64,
    /// Address to serve the dashboard on, or `off`. Default: 127.0.0.1:6480, or a free port
    #[arg(long, value_name = "ADDR|off")]
    dashboard: Option<DashboardAddress>,
    /// Address to serve the mirror's API and /metrics on, as IP:PORT. Default: a free port on 127.0.0.1
    #[arg(long, value_name = "ADDR", value_parser = steersman_serving::listen_address)]
    listen: Option<SocketAddr>,
    /// Static bearer token file for that address, in the same format as for `steer up`
    #[arg(long, value_name = "FILE")]
    token_auth_file: Option<PathBuf>,
    #[command(flatten)]
    findings: FindingsFlags,
    #[command(flatten)]
    client: ClientFlags,
}

fn namespace(text: &str) -> Result<Str, String> {
    steersman_domain::names::label(text).map(|()| text.into()).map_err(|error| error.to_string())
}

fn retention(text: &str) -> Result<Duration, String> {
    spans::read(text).ok().filter(|time| !time.is_zero()).ok_or_else(|| "specify a duration such as 12h".into())
}

fn response(code: u16, body: Body) -> Result<Response<Body>, String> {
    Response::builder().status(code).body(body).map_err(|error| error.to_string())
}

/// The logs and the usage of a cluster.
struct Live(Arc<Source>);

#[async_trait::async_trait]
impl Transport for Live {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Body>, String> {
        let call = ApiRequest::get(request.uri().to_string()).accept("application/json, */*");
        match async { self.0.api(false).await?.send(call).await }.await.map_err(|error| error.downcast()) {
            Ok(response) => Ok(response.map(Body::from)),
            Err(Ok(StatusError { code, reason, message })) => {
                // The session with the mirror is still good.
                let code = if code == 401 { 503 } else { code };
                let status = serde_json::json!({"kind": "Status", "apiVersion": "v1", "status": "Failure", "code": code, "reason": reason, "message": message});
                response(code, Body::whole(status.to_string()))
            }
            Err(Err(error)) => Err(format!("{error:#}")),
        }
    }
}

/// The logs of a dump.
struct Dumped(Dump);

#[async_trait::async_trait]
impl Transport for Dumped {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Body>, String> {
        let log = self.0.log_at(request.uri().path(), request.uri().query().unwrap_or_default());
        response(200, Body::whole(log.ok_or("the dump does not include the requested log")?.to_owned()))
    }
}

impl Mirror {
    /// Returns the defaults, for `steer dashboard`.
    pub(crate) fn of(client: ClientFlags, files: Vec<PathBuf>) -> anyhow::Result<Self> {
        let matches = Self::augment_args(clap::Command::new("mirror")).try_get_matches_from(["mirror"])?;
        Ok(Mirror { client, files, ..clap::FromArgMatches::from_arg_matches(&matches)? })
    }

    /// Mirrors until a signal arrives.
    ///
    /// # Errors
    /// When there is neither a source nor a recording, or the context has a running mirror.
    pub(crate) fn run(&self) -> anyhow::Result<()> {
        let dump = (!self.files.is_empty()).then(|| Dump::read(&self.files)).transpose()?;
        stop::block_on(async move |mut stop: StopSignals| {
            let serve = async {
                match dump {
                    Some(dump) => self.of_dump(dump).await,
                    None => self.of_cluster().await,
                }
            };
            tokio::select! {
                biased;
                () = stop.signalled() => Ok(()),
                ended = Box::pin(serve) => ended,
            }
        })
    }

    async fn of_dump(&self, dump: Dump) -> anyhow::Result<()> {
        let store = Arc::new(MemoryStore::new());
        let names: Vec<_> = self.files.iter().map(|file| file.to_string_lossy()).collect();
        let coverage = watch::Sender::new(mirror::load(&dump, names.join(", "), &*store).await?);
        let dir = tempfile::tempdir().context("cannot create a directory for the kubeconfig")?;
        self.serve(store, Arc::new(Dumped(dump)), coverage.subscribe(), dir.path(), std::future::pending()).await
    }

    async fn of_cluster(&self) -> anyhow::Result<()> {
        let source = Arc::new(Source::new(&self.client)?);
        let recording = mirror::Recording::of(&self.client)?;
        let dir = recording.dir.clone();
        let failed = || format!("cannot record {} in {}", source.context.name, dir.display());
        let _lock = recording.lock().with_context(failed)?;
        let store = Arc::new(SqlStore::sqlite(&dir.join("recording.db")).await.with_context(failed)?);
        let recorder = Recorder::start(source.clone(), store.clone(), self.namespace.clone(), dir.join("times.json"));
        let recorder = recorder.await?;
        self.serve(store, Arc::new(Live(source)), recorder.coverage(), &dir, Box::pin(recorder.run())).await
    }

    async fn serve(
        &self,
        store: Arc<dyn Store>,
        source: Arc<dyn Transport>,
        coverage: watch::Receiver<Coverage>,
        dir: &Path,
        record: impl Future<Output = anyhow::Result<()>>,
    ) -> anyhow::Result<()> {
        let listen = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        // With any port but 0, the dashboard prefers its usual one.
        let listener = dashboard::bind(self.dashboard, SocketAddr::new(listen.ip(), 1)).await?;
        let builder = Cluster::builder().store(store).listen(self.listen.unwrap_or(listen));
        let tokens = self.token_auth_file.as_deref().map(token_file::read).transpose()?.unwrap_or_default();
        let builder = builder.tokens(tokens).findings(self.findings.settings()?);
        let builder = builder.retention(Retention { time: self.history_retention, revisions: u64::MAX });
        let cluster =
            builder.mirror(Mirrored { source: ForeignClient(source), coverage }, self.history_size).start().await?;
        let path = dir.join("kubeconfig");
        let kubeconfig = cluster.kubeconfig().context("the mirror has no API listener")?;
        write_whole(&path, |file| file.write_all(kubeconfig.as_bytes())).context("cannot write the kubeconfig")?;
        // The mirror keeps running when standard output is closed.
        let _printed =
            out::println(format!("ready: {} kubeconfig: {}", cluster.url().unwrap_or_default(), path.display()));
        let _dashboard = dashboard::open(listener, &cluster, true, None)?;
        record.await
    }
}
