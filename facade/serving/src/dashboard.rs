//! The listener of the dashboard, for `up`, `server`, `mirror`, `kube9` and `dashboard`.

use crate::DashboardAddress;
use anyhow::{Context as _, anyhow};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use steersman_cli::out;
use steersman_core::Cluster;
use steersman_core::http::User;
use steersman_dashboard::{Files, Machines, Remote, Sessions, Site, Tls, Transport};
use steersman_http::LinkIssuer;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

/// Default address of the dashboard.
const DEFAULT_ADDRESS: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 6480);
/// Directory to read the pages from, for dashboard development. Not a setting, since users do not
/// need it.
const FILES_ENV: &str = "STEER_DASHBOARD_FILES";

/// Binds the port of the dashboard before anything else starts. If the default port is in use, a
/// free one is chosen.
///
/// # Errors
/// When the requested address cannot be bound.
pub async fn bind(wanted: Option<DashboardAddress>, listen: SocketAddr) -> anyhow::Result<Option<TcpListener>> {
    let free = SocketAddr::new(DEFAULT_ADDRESS.ip(), 0);
    match wanted {
        Some(DashboardAddress::Off) => Ok(None),
        Some(DashboardAddress::At(address)) => listen_on(address).await.map(Some),
        // With `--listen` port 0, several clusters may run on this host.
        None if listen.port() == 0 => listen_on(free).await.map(Some),
        None => match listen_on(DEFAULT_ADDRESS).await {
            Ok(listener) => Ok(Some(listener)),
            Err(_) => {
                let listener = listen_on(free).await?;
                out::eprintln(format!(
                    "note: {DEFAULT_ADDRESS} is in use: the dashboard listens on {}",
                    listener.local_addr()?
                ));
                Ok(Some(listener))
            }
        },
    }
}

/// Listens on an address. The error says which flag to change.
async fn listen_on(address: SocketAddr) -> anyhow::Result<TcpListener> {
    TcpListener::bind(address).await.with_context(|| {
        format!("the dashboard cannot listen on {address}: set --dashboard to another address or `off`")
    })
}

/// Serves the dashboard of a cluster until it is dropped.
#[derive(Debug)]
pub struct RunningDashboard(JoinHandle<()>);

impl Drop for RunningDashboard {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Creates sign-in links for a dashboard.
struct Links {
    /// Origin as browsers write it, without a path.
    origin: String,
    sessions: Arc<Sessions>,
}

impl LinkIssuer for Links {
    fn issue(&self, user: &User) -> Result<String, String> {
        let key =
            self.sessions.create_link(user).map_err(|error| format!("failed to generate random bytes: {error}"))?;
        // Browsers never send the fragment after `#`, so it appears in no log and on no other site.
        Ok(format!("{}/#/sign-in/{key}", self.origin))
    }

    fn url(&self) -> Option<String> {
        Some(self.origin.clone())
    }
}

fn files() -> Files {
    std::env::var_os(FILES_ENV).map_or(Files::Embedded, |dir| Files::Dir(dir.into()))
}

/// Serves the dashboard of a cluster on another machine, and prints a link that signs in the user of the transport.
///
/// # Errors
/// When that user may see nothing, or no link can be created.
pub async fn open_remote(
    transport: Arc<dyn Transport>,
    namespace: &str,
    is_read_only: bool,
) -> anyhow::Result<RunningDashboard> {
    // The usual port stays free for a cluster on this machine.
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.context("the dashboard cannot listen")?;
    let address = listener.local_addr()?;
    let sessions = Arc::new(Sessions::default());
    let remote = Remote::new(transport, namespace, is_read_only);
    let (site, user) = Site::remote(remote, sessions.clone(), files(), address.port()).await?;
    let links = Links { origin: format!("http://{address}"), sessions };
    out::println(links.issue(&user).map_err(|reason| anyhow!(reason))?)?;
    let rights = if is_read_only { "read-only, as" } else { "with the rights of" };
    out::eprintln(format!("serving the dashboard {rights} {}, until Ctrl-C", user.name));
    Ok(RunningDashboard(tokio::spawn(steersman_dashboard::serve(listener, site, None))))
}

/// Serves the dashboard and prints its URL. With `link`, the URL signs in an administrator.
///
/// # Errors
/// When no link can be created.
pub fn open(
    listener: Option<TcpListener>,
    cluster: &Cluster,
    link: bool,
    machines: Option<Arc<dyn Machines>>,
) -> anyhow::Result<Option<RunningDashboard>> {
    let Some(listener) = listener else { return Ok(None) };
    let address = listener.local_addr()?;
    let is_plain = address.ip().is_loopback();
    let addresses = cluster.addresses_of(address);
    let host = addresses.first().copied().unwrap_or(address.ip());
    let scheme = if is_plain { "http" } else { "https" };
    let origin = format!("{scheme}://{}", SocketAddr::new(host, address.port()));
    let sessions = match cluster.data_dir() {
        Some(dir) => Sessions::with_file(dir.join("dashboard-sessions.json")),
        None => Sessions::default(),
    };
    let sessions = Arc::new(sessions);
    let site = Site::new(cluster.http(), sessions.clone(), files(), address.port(), !is_plain).with_machines(machines);
    let tls = match is_plain {
        true => None,
        false => {
            let authority =
                cluster.shared_authority().context("serving the dashboard to other hosts requires certificates")?;
            if let Err(error) = authority.write_browser_roots(&addresses) {
                out::eprintln(format!("warning: browsers cannot verify the dashboard's certificate: {error}"));
            }
            Some(Tls::new(authority, vec!["localhost".to_owned()], addresses))
        }
    };
    let links = Links { origin, sessions };
    let url = if link {
        links.issue(&User::master("steersman-admin")).map_err(|reason| anyhow!(reason))?
    } else {
        links.origin.clone()
    };
    cluster.http().link_to(Arc::new(links));
    // The cluster keeps running when standard output is closed.
    let _printed = out::println(format!("dashboard: {url}"));
    Ok(Some(RunningDashboard(tokio::spawn(steersman_dashboard::serve(listener, site, tls)))))
}
