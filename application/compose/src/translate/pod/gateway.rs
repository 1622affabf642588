//! The extension `x-steersman`, which gives a service a host name with HTTPS.

use super::Pod;
use super::ports::declared_port;
use crate::model::{Protocol, Service};
use crate::translate::Object;
use crate::translate::other_keys::EXTENSION;
use serde::Deserialize;
use serde_json::json;
use std::collections::BTreeSet;
use std::net::IpAddr;
use steersman_domain::names::subdomain;
use steersman_domain::views::ingress::{CHECK_PATH, is_check_path};
use steersman_domain::{ServicePort, ServiceSpec, Str};

const EXAMPLE: &str = "write `x-steersman: {host: shop.localhost, port: 8000}`";

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "the keys host, port and check_path")]
struct Settings {
    host: String,
    port: Option<PortNumber>,
    check_path: Option<String>,
}

/// A port, which is a text if it comes from a variable.
#[derive(Deserialize)]
#[serde(untagged, expecting = "port is not a number from 1 to 65535")]
enum PortNumber {
    Number(u16),
    Text(String),
}

/// The reason why the extension cannot be used.
#[derive(Debug, thiserror::Error)]
enum Invalid {
    #[error(transparent)]
    Form(#[from] serde_json::Error),
    #[error("{0:?} is not a valid host name")]
    Host(String),
    #[error("port is not a number from 1 to 65535")]
    Port,
    #[error("port is required unless `ports` and `expose` list exactly one TCP port")]
    NoPort,
    #[error("check_path {0:?} is not a URL path such as /up")]
    CheckPath(String),
}

/// The host name of a service, and the port of its container that speaks HTTP.
struct Site {
    host: String,
    port: u16,
    /// The path that a release requests.
    check_path: Option<String>,
}

impl Site {
    fn new(value: &serde_json::Value, service: &Service) -> Result<Self, Invalid> {
        let settings = Settings::deserialize(value)?;
        let host = settings.host.to_ascii_lowercase();
        if subdomain(&host).is_err() || host.parse::<IpAddr>().is_ok() {
            return Err(Invalid::Host(settings.host));
        }
        let port = match settings.port {
            Some(PortNumber::Number(number)) => number,
            Some(PortNumber::Text(text)) => text.parse().map_err(|_| Invalid::Port)?,
            None => only_port(service).ok_or(Invalid::NoPort)?,
        };
        let check_path = match settings.check_path {
            Some(path) if !is_check_path(&path) => return Err(Invalid::CheckPath(path)),
            path => path,
        };
        if port == 0 { Err(Invalid::Port) } else { Ok(Self { host, port, check_path }) }
    }
}

fn only_port(service: &Service) -> Option<u16> {
    let published = service.ports.iter().filter(|port| port.protocol == Protocol::Tcp);
    let mut ports: BTreeSet<u16> = published.map(|port| port.target).collect();
    ports.extend(service.expose.iter().filter_map(|port| port.trim_end_matches("/tcp").parse::<u16>().ok()));
    if ports.len() == 1 { ports.pop_first() } else { None }
}

impl Pod<'_> {
    pub(super) fn add_host(&mut self) {
        let service = self.service;
        let Some(extension) = service.extensions.get(EXTENSION) else { return };
        let place = &extension.place;
        let Site { host, port, check_path } = match Site::new(&extension.value, service) {
            Ok(site) => site,
            Err(invalid) => return self.report.refuse(place, format!("{EXTENSION}: {invalid}: {EXAMPLE}")),
        };

        // With the port declared, a new pod is ready only when it listens, so that a rollout loses no request.
        let published = service.ports.iter().find(|other| other.target == port && other.protocol == Protocol::Tcp);
        if published.is_none() {
            self.container.ports.push(declared_port(port, Protocol::Tcp));
        }
        self.public_ports.insert((port, Protocol::Tcp));

        let backend = format!("{}-http", self.name);
        let app_protocol = published.and_then(|published| published.app_protocol.as_ref()).map(Str::from);
        let ports =
            vec![ServicePort { name: "http".into(), port: port.into(), app_protocol, ..ServicePort::default() }];
        self.objects.push(self.selecting_service(place, &backend, ServiceSpec { ports, ..ServiceSpec::default() }));

        let mut tls = json!({"hosts": [host]});
        // The cluster's own authority signs for names below `localhost`. ACME writes the Secret for any other.
        if host.rsplit('.').next() != Some("localhost") {
            tls["secretName"] = json!(format!("{}-tls", self.name));
        }
        let backend = json!({"service": {"name": backend, "port": {"name": "http"}}});
        let path = json!({"path": "/", "pathType": "Prefix", "backend": backend});
        let spec = json!({"tls": [tls], "rules": [{"host": host, "http": {"paths": [path]}}]});
        let mut ingress = Object::of_networking(place, "Ingress", &self.name, &spec);
        if let Some(path) = check_path {
            ingress.annotate(CHECK_PATH, &path);
        }
        self.objects.push(ingress);
    }
}
