//! Turns a service's `x-steersman` site into a Service and Ingresses with HTTPS.

use super::Pod;
use super::ports::declared_port;
use crate::model::{Place, Protocol};
use crate::translate::Object;
use crate::translate::extension::{Extension, Invalid, Site};
use crate::translate::other_keys::EXTENSION;
use crate::translate::traefik;
use crate::translate::variables::secret_parts;
use serde_json::{Value, json};
use steersman_domain::compose::{HOST_NETWORK, SITE_SERVICE_SUFFIX};
use steersman_domain::views::ingress::{ALLOWLIST, AUTH_SECRET, AUTH_TYPE, CHECK_PATH};
use steersman_domain::{ServicePort, ServiceSpec, Str};

const EXAMPLE: &str = "write `x-steersman: {host: shop.localhost, port: 8000}`";
/// The gateway implements these ingress-nginx annotations, so converted manifests also work on Kubernetes.
const TIMEOUT: &str = "nginx.ingress.kubernetes.io/proxy-read-timeout";
const BODY_SIZE: &str = "nginx.ingress.kubernetes.io/proxy-body-size";
const REDIRECT: &str = "nginx.ingress.kubernetes.io/permanent-redirect";
const REDIRECT_CODE: &str = "nginx.ingress.kubernetes.io/permanent-redirect-code";

impl Pod<'_> {
    pub(super) fn add_extension(&mut self) {
        let service = self.service;
        let Some(written) = service.extensions.get(EXTENSION) else { return };
        let place = &written.place;
        match Extension::of(service) {
            Ok(Extension { site, schedules }) => {
                self.schedules = schedules;
                if let Some(site) = site {
                    self.add_site(place, &site);
                }
            }
            Err(
                invalid @ (Invalid::Form(_) | Invalid::Host(_) | Invalid::NoHost | Invalid::Port | Invalid::NoPort),
            ) => {
                self.report.refuse(place, format!("{EXTENSION}: {invalid}: {EXAMPLE}"));
            }
            Err(invalid) => self.report.refuse(place, format!("{EXTENSION}: {invalid}")),
        }
    }

    fn add_site(&mut self, place: &Place, site: &Site) {
        self.refuse_leaks(place);
        let backend = self.add_backend(place, site.port);
        let holders = &self.context.certificate_holders;
        let mut secured = site.hosts.clone();
        secured.retain(|host| site.serves_root() || holders.get(host) == Some(&self.key));
        let spec = ingress_spec(&self.name, &site.hosts, &secured, &site.paths, &backend);
        let mut ingress = Object::of_networking(place, "Ingress", &self.name, &spec);
        if let Some(path) = &site.check_path {
            ingress.annotate(CHECK_PATH, path);
        }
        if let Some(seconds) = site.timeout_seconds {
            ingress.annotate(TIMEOUT, &seconds.to_string());
        }
        if let Some(bytes) = site.max_body_bytes {
            ingress.annotate(BODY_SIZE, &bytes.to_string());
        }
        if !site.allow_from.is_empty() {
            ingress.annotate(ALLOWLIST, &site.allow_from.join(","));
        }
        if let Some(login) = &site.login {
            let name = format!("{}-auth", self.name);
            ingress.annotate(AUTH_TYPE, "basic");
            ingress.annotate(AUTH_SECRET, &name);
            let mut secret = Object::new(place, &login.secret(&name, &self.options.salt));
            secret.record_salt(&self.options.salt);
            self.objects.push(secret);
        }
        self.objects.push(ingress);

        if let ([_, ..], [target, ..]) = (site.redirect_from.as_slice(), site.hosts.as_slice()) {
            let name = format!("{}-redirect", self.name);
            let spec = ingress_spec(&name, &site.redirect_from, &site.redirect_from, &site.paths, &backend);
            let mut redirect = Object::of_networking(place, "Ingress", &name, &spec);
            redirect.annotate(REDIRECT, &format!("https://{target}$request_uri"));
            // Unlike 301, this status keeps the method and the body of a POST.
            redirect.annotate(REDIRECT_CODE, "308");
            self.objects.push(redirect);
        }
    }

    /// Refuses a site that would lose its access rules, or show a secret to everyone who can read its Ingress.
    fn refuse_leaks(&mut self, place: &Place) {
        let service = self.service;
        let project = self.context.project;
        if let Some(label) = traefik::restriction(project, &service.labels) {
            let message = format!(
                "the site would be public, because no proxy reads the label {label}: replace the label with \
                 `password` or `allow_from` in {EXTENSION}, or replace {EXTENSION} with an Ingress that has the access \
                 rules"
            );
            self.report.refuse(service.keys.of("labels"), message);
        }
        let check_path = service.templates.check_path.as_ref().map(|path| secret_parts(project, path));
        let query = check_path.and_then(|path| Some(path.skip(path.text().find('?')?)));
        if let Some((name, _)) = query.as_ref().and_then(|query| query.variables().next()) {
            let message = format!(
                "{EXTENSION}: check_path would show the value of {name} to everyone who can view the project: check a \
                 path that needs no secret"
            );
            self.report.refuse(place, message);
        }
    }

    /// Adds the Service that the Ingresses route to, and returns its name.
    fn add_backend(&mut self, place: &Place, port: u16) -> String {
        // With the port declared, a new pod is ready only when it listens, so that a rollout loses no request.
        let service = self.service;
        let published = service.ports.iter().find(|other| other.target == port && other.protocol == Protocol::Tcp);
        if published.is_none() {
            self.container.ports.push(declared_port(port, Protocol::Tcp));
        }
        self.site_port = Some(port);

        let backend = format!("{}{SITE_SERVICE_SUFFIX}", self.name);
        let app_protocol = published.and_then(|published| published.app_protocol.as_ref()).map(Str::from);
        let ports =
            vec![ServicePort { name: "http".into(), port: port.into(), app_protocol, ..ServicePort::default() }];
        let mut object = self.selecting_service(place, &backend, ServiceSpec { ports, ..ServiceSpec::default() });
        if self.has_host_network() {
            object.annotate(HOST_NETWORK, "true");
        }
        self.objects.push(object);
        backend
    }
}

/// Returns the spec of the Ingress `name`. It holds the certificates for the `secured` hostnames.
fn ingress_spec(name: &str, hosts: &[String], secured: &[String], paths: &[String], backend: &str) -> Value {
    let backend = json!({"service": {"name": backend, "port": {"name": "http"}}});
    let paths: Vec<Value> =
        paths.iter().map(|path| json!({"path": path, "pathType": "Prefix", "backend": backend})).collect();
    let rules: Vec<Value> = hosts.iter().map(|host| json!({"host": host, "http": {"paths": paths}})).collect();

    // The cluster's own authority signs for names below `localhost`. ACME writes the Secret for any other.
    let (local, public): (Vec<&String>, Vec<&String>) =
        secured.iter().partition(|host| host.rsplit('.').next() == Some("localhost"));
    let mut tls = Vec::new();
    if !public.is_empty() {
        tls.push(json!({"hosts": public, "secretName": format!("{name}-tls")}));
    }
    if !local.is_empty() {
        tls.push(json!({"hosts": local}));
    }
    if tls.is_empty() { json!({"rules": rules}) } else { json!({"tls": tls, "rules": rules}) }
}
