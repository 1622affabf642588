//! Access to the API: a server certificate for its names and addresses, and a kubeconfig. Both are
//! renewed while the server runs.

use super::addresses::{advertised_url, host_address, local_address};
use super::kubeconfig::Kubeconfig;
use super::{ApiEndpoint, ApiListener, ClusterBuilder, DataDirLease, StartError};
use crate::certificates::{CertificateEndpoint, Certificates};
use crate::cluster::tls_san::{Subject, TlsSan};
use crate::core::Core;
use crate::nodes::machine;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use steersman_domain::container_network::{HOST_ALIAS, NODE_LOOPBACK};
use steersman_http::ApiService;
use steersman_http::auth::pki::{Authority, Identity, PkiError};
use steersman_http::serve::SniRouter;

/// The server certificate of the API.
struct ApiCertificate {
    authority: Arc<Authority>,
    router: Arc<SniRouter<ApiService>>,
    service: ApiService,
    listen: SocketAddr,
    /// The IP address by which other hosts reach this one.
    host: IpAddr,
    /// ClusterIP of the Service `kubernetes`.
    cluster_ip: IpAddr,
    /// Further names and addresses, from the settings.
    further: Vec<TlsSan>,
    /// IP addresses in the certificate.
    ip_sans: BTreeSet<IpAddr>,
}

/// Returns all IP addresses by which clients can reach a server that listens there.
fn reachable_ips(listen: SocketAddr, host: IpAddr) -> BTreeSet<IpAddr> {
    let local = if listen.ip().is_unspecified() { machine::addresses() } else { Vec::new() };
    local.into_iter().chain([IpAddr::V4(Ipv4Addr::LOCALHOST), listen.ip(), host]).collect()
}

/// Issues a certificate for the names of the API and these addresses, to which it adds those of the settings.
fn issue_for(authority: &Authority, ip_sans: &mut BTreeSet<IpAddr>, further: &[TlsSan]) -> Result<Identity, PkiError> {
    let hostname = machine::hostname();
    let service_names =
        ["kubernetes", "kubernetes.default", "kubernetes.default.svc", "kubernetes.default.svc.cluster.local"];
    let mut names: Vec<&str> = ["localhost", &hostname].into_iter().chain(service_names).collect();
    for TlsSan(subject) in further {
        match subject {
            Subject::Name(name) => names.push(name),
            Subject::Address(address) => ip_sans.extend([*address]),
        }
    }
    authority.server(&names, &Vec::from_iter(ip_sans.iter().copied()))
}

/// Takes the reason why the API is not served yet, and `None` when the wait is over.
pub(super) type ShowWait = Arc<dyn Fn(Option<&str>) + Send + Sync>;

/// Returns the function that lets the port answer while the server waits for the others.
pub(super) fn show_wait(options: &ClusterBuilder, authority: &Arc<Authority>, listener: &ApiListener) -> ShowWait {
    let listen = listener.address;
    let host = options.address.unwrap_or_else(|| host_address(listen));
    let further = options.server.tls_sans.clone();
    let authority = authority.clone();
    let router = listener.router.clone();
    Arc::new(move |reason| {
        let tls = || authority.serve(&issue_for(&authority, &mut reachable_ips(listen, host), &further)?);
        router.set_waiting(reason.and_then(|reason| Some((Arc::new(tls().ok()?), reason.to_owned()))));
    })
}

impl ApiCertificate {
    /// Issues a new certificate and presents it to new connections.
    fn issue(&mut self) -> Result<String, PkiError> {
        let mut ip_sans = reachable_ips(self.listen, self.host);
        ip_sans.extend([self.cluster_ip, HOST_ALIAS.into(), NODE_LOOPBACK.into()]);
        let identity = issue_for(&self.authority, &mut ip_sans, &self.further)?;
        self.router.open(Arc::new(self.authority.serve(&identity)?), self.service.clone());
        self.ip_sans = ip_sans;
        Ok(identity.certificate)
    }
}

impl CertificateEndpoint for ApiCertificate {
    fn renew(&mut self) -> Result<String, String> {
        self.issue().map_err(|error| error.to_string())
    }

    /// Returns whether the host has an address that the certificate lacks. The server may have
    /// started before its network.
    fn is_outdated(&self) -> bool {
        !reachable_ips(self.listen, self.host).is_subset(&self.ip_sans)
    }
}

/// Serves the API and writes the kubeconfig.
pub(super) fn open(
    options: &ClusterBuilder,
    core: &Core,
    data_dir: Option<&DataDirLease>,
    service: &ApiService,
    authority: &Arc<Authority>,
    listener: ApiListener,
    certificates: &mut Certificates,
) -> Result<(ApiEndpoint, Arc<Kubeconfig>), StartError> {
    let address = listener.address;
    let host = options.address.unwrap_or_else(|| host_address(address));
    let url = advertised_url(options, address);
    let path = data_dir.filter(|_| options.server.tls.is_none()).map(|data_dir| data_dir.dir.path().join("kubeconfig"));
    let server = format!("https://{}", local_address(address));
    let kubeconfig = Arc::new(Kubeconfig::new(authority.clone(), server, path.clone())?);
    if options.server.tls.is_some() {
        return Ok((ApiEndpoint { host, url, kubeconfig: None, kubeconfig_path: None, listener }, kubeconfig));
    }
    let authority = authority.clone();
    let router = listener.router.clone();
    let ip_sans = BTreeSet::new();
    let cluster_ip = core.config.service_cidr.of_api().into();
    let service = service.clone();
    let further = options.server.tls_sans.clone();
    let mut api = ApiCertificate { authority, router, service, listen: address, host, cluster_ip, further, ip_sans };
    let certificate = api.issue()?;
    certificates.add("api", &certificate, api);
    if path.is_some() {
        let renewed = kubeconfig.clone();
        let renew = move || renewed.renew().map_err(|error| error.to_string());
        certificates.add("kubeconfig", &kubeconfig.certificate(), renew);
    }
    Ok((ApiEndpoint { host, url, kubeconfig: Some(kubeconfig.text()), kubeconfig_path: path, listener }, kubeconfig))
}

#[cfg(all(test, feature = "replication"))]
mod tests {
    use super::*;
    use crate::cluster::host_ports::HostClock;
    use crate::{Cluster, Storage, SystemClock};
    use rustls_pki_types::{ServerName, UnixTime};
    use std::time::Duration;
    use steersman_domain::Time;
    use steersman_domain::ports::Clock;
    use steersman_http::auth::pki::roots;
    use tokio::sync::watch;

    /// The system clock with an adjustable offset. A change of the offset wakes sleeping tasks.
    #[derive(Debug)]
    struct AdjustableClock {
        system: SystemClock,
        ahead: watch::Sender<Duration>,
    }

    #[async_trait::async_trait]
    impl Clock for AdjustableClock {
        fn now(&self) -> Time {
            self.system.now().after(*self.ahead.borrow())
        }

        fn monotonic(&self) -> Duration {
            self.system.monotonic()
        }

        async fn sleep(&self, duration: Duration) {
            let mut ahead = self.ahead.subscribe();
            tokio::select! {
                () = self.system.sleep(duration) => {}
                _ = ahead.changed() => {}
            }
        }
    }

    impl rustls::time_provider::TimeProvider for AdjustableClock {
        fn current_time(&self) -> Option<UnixTime> {
            Some(UnixTime::since_unix_epoch(Duration::from_micros(u64::try_from(self.now().micros()).ok()?)))
        }
    }

    /// Returns whether a new client with this clock accepts the certificate of the API.
    async fn is_trusted(cluster: &Cluster, clock: Arc<AdjustableClock>) -> bool {
        let authority = cluster.authority().expect("it listens").certificate();
        let provider = steersman_network::tls::provider();
        let config = rustls::ClientConfig::builder_with_details(provider, clock)
            .with_safe_default_protocol_versions()
            .expect("versions")
            .with_root_certificates(roots(authority).expect("an authority"))
            .with_no_client_auth();
        let address = cluster.address().expect("it listens");
        let stream = tokio::net::TcpStream::connect(address).await.expect("it listens");
        let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
        connector.connect(ServerName::IpAddress(address.ip().into()), stream).await.is_ok()
    }

    #[tokio::test]
    async fn a_running_server_renews_its_certificates() {
        let data_dir = tempfile::tempdir().expect("a directory");
        let clock = Arc::new(AdjustableClock { system: SystemClock::new(), ahead: watch::Sender::new(Duration::ZERO) });
        let mut builder = Cluster::builder().data_dir(data_dir.path()).storage(Storage::Memory).nodes(0);
        builder.clock = Some(HostClock(clock.clone()));
        let cluster = builder.listen((Ipv4Addr::LOCALHOST, 0).into()).start().await.expect("it starts");
        assert!(is_trusted(&cluster, clock.clone()).await);
        let path = cluster.kubeconfig_path().expect("it has a home").to_owned();
        let read = || std::fs::read_to_string(&path).expect("it is there");
        let first = read();
        // Longer than any certificate is valid, as after a long suspend.
        clock.ahead.send_replace(Duration::from_secs(400 * 24 * 3600));
        let renewed = async {
            while !is_trusted(&cluster, clock.clone()).await || read() == first {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(30), renewed).await.expect("both are renewed");
        let metrics = cluster.metrics_text().await.expect("counted");
        let left = metrics
            .lines()
            .find_map(|line| line.strip_prefix("steersman_certificate_ttl_seconds{certificate=\"api\"} "));
        let left: f64 = left.expect(&metrics).parse().expect("a number");
        assert!(left > 364.0 * 24.0 * 3600.0, "{left}");
        cluster.stop().await;
    }
}
