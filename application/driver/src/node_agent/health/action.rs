//! Runtime actions of probes and lifecycle hooks.

use steersman_domain::ports::HealthAction;
use steersman_domain::{Container, HttpGetAction, IntOrString, Probe, Str};

/// Returns the action of a probe. The error says why it is invalid.
pub(crate) fn probe_action(container: &Container, probe: &Probe) -> Result<HealthAction, String> {
    if let Some(exec) = &probe.exec {
        return Ok(HealthAction::Exec(exec.command.iter().map(ToString::to_string).collect()));
    }
    if let Some(get) = &probe.http_get {
        return http_action(container, get);
    }
    if let Some(tcp) = &probe.tcp_socket {
        return Ok(HealthAction::Tcp { host: tcp.host.clone(), port: port(container, &tcp.port, "tcpSocket")? });
    }
    if let Some(grpc) = &probe.grpc {
        let port = port(container, &IntOrString::Int(grpc.port), "grpc")?;
        return Ok(HealthAction::Grpc { port, service: grpc.service.clone().unwrap_or_default() });
    }
    Err("unsupported probe action: use exec, httpGet, tcpSocket or grpc".to_owned())
}

/// Returns the HTTP request of a hook or probe.
pub(super) fn http_action(container: &Container, get: &HttpGetAction) -> Result<HealthAction, String> {
    let path = if get.path.starts_with('/') { get.path.to_string() } else { format!("/{}", get.path) };
    Ok(HealthAction::Http {
        tls: get.scheme.eq_ignore_ascii_case("HTTPS"),
        host: get.host.clone(),
        port: port(container, &get.port, "httpGet")?,
        path,
        headers: get.http_headers.iter().map(|h| (h.name.clone(), h.value.clone())).collect(),
    })
}

fn port(container: &Container, port: &IntOrString, field: &str) -> Result<u16, String> {
    let by_name = |name: &Str| container.ports.iter().find(|p| p.name == *name).map(|p| p.container_port);
    let number = match port {
        IntOrString::Int(port) => Some(*port),
        IntOrString::Text(name) => by_name(name).or_else(|| name.parse().ok()),
    };
    let number = number.and_then(|n| u16::try_from(n).ok()).filter(|&p| p > 0);
    number.ok_or_else(|| format!("{field}.port must be a number from 1 to 65535 or the name of a port"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::ContainerPort;

    #[test]
    fn ports_are_numbers_or_names() {
        let by_name = ContainerPort { name: "web".into(), container_port: 8080, ..ContainerPort::default() };
        let container = Container { ports: vec![by_name], ..Container::default() };
        let port = |p: IntOrString| port(&container, &p, "httpGet");
        assert_eq!(port(IntOrString::Text("web".into())), Ok(8080));
        assert_eq!(port(IntOrString::Int(81)), Ok(81));
        assert!(port(IntOrString::Text("none".into())).is_err_and(|e| e.starts_with("httpGet.port must be a number")));
        assert!(port(IntOrString::Int(0)).is_err());
    }

    #[test]
    fn a_path_begins_with_a_slash() {
        let get = HttpGetAction { port: IntOrString::Int(80), path: "x?y=1".into(), ..HttpGetAction::default() };
        let Ok(HealthAction::Http { path, tls: false, .. }) = http_action(&Container::default(), &get) else {
            panic!("http")
        };
        assert_eq!(path, "/x?y=1");
    }
}
