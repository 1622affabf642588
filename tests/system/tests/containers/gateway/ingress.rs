//! Ingresses on one host.

use super::{curl, curl_until, ingress, on_a_host, secret, tls_secret, why, with_tls};
use crate::{TIMEOUT, apply, has};
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use steersman_tests::manifests::Web;
use steersman_tests::wait::until;

/// Returns a Service whose endpoint responds with the head of each request. At `/auth` it needs the header `token`.
/// At `/broken` it fails.
fn echo_service(name: &'static str) -> [Value; 2] {
    let listener = TcpListener::bind("127.200.0.1:0").unwrap();
    let ports = json!([{"name": "http", "port": listener.local_addr().unwrap().port()}]);
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let head: Vec<String> =
                BufReader::new(&stream).lines().map_while(Result::ok).take_while(|it| !it.is_empty()).collect();
            let head = head.join("\n");
            let status = if head.starts_with("GET /broken") {
                500
            } else if head.starts_with("GET /auth") && !head.contains("token:") {
                401
            } else {
                200
            };
            let _gone =
                write!(stream, "HTTP/1.1 {status} X\r\nconnection: close\r\nx-user: ann\r\n\r\n{name} got {head}\n");
        }
    });
    let metadata = json!({"name": name, "labels": {"kubernetes.io/service-name": name}});
    [
        json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": {"ports": [{"name": "http", "port": 80}]}}),
        json!({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": metadata, "addressType": "IPv4",
            "ports": ports, "endpoints": [{"addresses": ["127.200.0.1"]}]}),
    ]
}

#[test]
#[ignore = "needs root"]
fn the_shop_is_served_by_https_and_explained() {
    let shop = steersman_tests::tree::root().join("docs/examples/shop.yaml");
    let logs = tempfile::tempdir().unwrap();
    let log = logs.path().join("access.log");
    on_a_host("gateway-shop", &["-f", shop.to_str().unwrap(), "--gateway-access-log", log.to_str().unwrap()], |up| {
        let k = up.kubectl();
        until(TIMEOUT, "the address", || up.output().contains("ingress/shop: https://shop.localhost"), || up.output());
        let authority = k.ok(&["get", "configmap", "kube-root-ca.crt", "-o", r"jsonpath={.data.ca\.crt}"]);
        std::fs::write(logs.path().join("ca.crt"), authority).unwrap();
        let authority = logs.path().join("ca.crt");
        for (flag, version) in [("--http2", "HTTP/2 200"), ("--http1.1", "HTTP/1.1 200")] {
            has(
                &curl_until(
                    &[flag, "--cacert", authority.to_str().unwrap(), "https://shop.localhost/?a=secret"],
                    version,
                ),
                "shop-api-",
            );
        }
        has(&curl(&["http://shop.localhost/a?b"]), "location: https://shop.localhost/a?b");
        has(&curl(&["http://shop.localhost:443"]), "this port needs HTTPS");
        has(&curl(&["-k", "https://other.localhost"]), "unrecognized name");
        let lines = || std::fs::read_to_string(&log).unwrap();
        until(TIMEOUT, "the log", || lines().contains(r#""status":308"#), lines);
        has(&lines(), r#""route":"Ingress/default/shop""#);
        assert!(!lines().contains("secret"));
        let counted = [r#"steersman_gateway_requests_total{code="2xx",kind="Ingress",name="shop""#];
        k.wait_for_output(TIMEOUT, &["get", "--raw", "/metrics"], &counted);

        let (works, text) = why(up.kubeconfig(), "https://shop.localhost/cart");
        assert!(works && text.contains("service default/shop-web:8080 routes to shop-web-"), "{text}");
        has(
            &why(up.kubeconfig(), "http://shop.example/").1,
            "fails: no rule of listener Ingress matches host shop.example",
        );
        k.ok(&["scale", "deployment/shop-web", "--replicas=0"]);
        k.wait_for_output(TIMEOUT, &["get", "endpoints", "shop-web"], &["<none>"]);
        curl_until(&["-k", "https://shop.localhost"], "HTTP/2 503");
        let failing = || why(up.kubeconfig(), "ingress/shop").1;
        until(TIMEOUT, "the cause", || failing().contains("no pod with an address matches app=shop,tier=web"), failing);
        assert!(!why(up.kubeconfig(), "https://shop.localhost").0);

        k.ok(&["delete", "ingress", "shop"]);
        curl_until(&["http://127.0.0.1"], "connect to");
        TcpListener::bind("0.0.0.0:80").unwrap();
    });
}

#[test]
#[ignore = "needs root"]
fn why_names_a_route_whose_requests_fail() {
    on_a_host("gateway-errors", &[], |up| {
        let k = up.kubectl();
        apply(&k, &[echo_service("web"), echo_service("other")].concat());
        apply(&k, &[ingress("shop", "shop.localhost/", "web", &[])]);
        curl_until(&["http://shop.localhost"], "web got");
        let cause = "requests for shop.localhost to service/web got a 5xx status";
        let after = |url: &str, subject: &str| {
            curl(&[url]);
            why(up.kubeconfig(), subject).1
        };
        for subject in ["http://shop.localhost", "ingress/shop", "service/web", "--namespace=default"] {
            let text = || after("http://shop.localhost/broken", subject);
            until(TIMEOUT, subject, || text().contains(cause), text);
        }
        k.wait_for_output(TIMEOUT, &["get", "--raw", "/apis/steersman.io/v1/diagnosis"], &["RequestsFail"]);
        let text = || after("http://shop.localhost/broken", "service/other");
        until(TIMEOUT, "the other Service has no finding", || text().contains("No problems found"), text);
        let text = || after("http://shop.localhost", "ingress/shop");
        until(TIMEOUT, "the failures have stopped", || text().contains("No problems found"), text);

        let as_guest = ["get", "--raw", "/apis/steersman.io/v1/traffic?object=Service/default/web", "--as=guest"];
        k.fails(&as_guest, &["Forbidden"]);
        k.ok(&["create", "role", "services", "--verb=get", "--resource=services"]);
        k.ok(&["create", "rolebinding", "services", "--role=services", "--user=guest"]);
        assert!(!k.wait_for_output(TIMEOUT, &as_guest, &["you may not read all of its routes"]).contains("shop"));

        k.ok(&["create", "deployment", "web", "--image=localhost/web", "--replicas=0"]);
        k.ok(&["set", "selector", "service", "web", "app=web"]);
        let text = || after("http://shop.localhost/broken", "deployment/web");
        until(TIMEOUT, "the workload has the finding", || text().contains(cause), text);
        let past = || {
            curl(&["http://shop.localhost/broken"]);
            serde_json::from_str::<Value>(&k.ok(&["get", "--raw", "/apis/steersman.io/v1/trends?name=web"])).unwrap()
        };
        let has_errors = || {
            let points = past()["workloads"][0]["points"].clone();
            points.as_array().into_iter().flatten().any(|point| point["errors"].as_u64() > Some(0))
        };
        until(TIMEOUT, "the workload has the errors", has_errors, || past().to_string());

        apply(&k, &[ingress("shop", "shop.localhost/apis", "web", &[])]);
        let text = || after("http://shop.localhost/api/add?token=1", "ingress/shop");
        let symptom = "requests for shop.localhost did not match any rule, such as /api/add";
        until(TIMEOUT, "the requests without a rule", || text().contains(symptom), text);
    });
}

#[test]
#[ignore = "needs root"]
fn the_annotations_of_ingress_nginx_take_effect() {
    on_a_host("gateway-annotations", &[], |up| {
        let k = up.kubectl();
        apply(&k, &[echo_service("old"), echo_service("new")].concat());
        let one =
            |name: &str, annotations: &[(&str, &str)]| ingress(name, &format!("{name}.localhost/"), "old", annotations);
        let external = [("auth-signin", "https://id.example/in"), ("auth-response-headers", "X-User")];
        let all = [
            secret("users", &[("auth", "\u{feff}ann:{SHA}qUqP5cyxm6YcTAhz05Hph5gvu9M=\r\n")]),
            ingress(
                "rewrite",
                "rewrite.localhost/api(/|$)(.*)",
                "old",
                &[("rewrite-target", "/v1/$2"), ("upstream-vhost", "in")],
            ),
            one("basic", &[("auth-type", "basic"), ("auth-secret", "users"), ("enable-cors", "true")]),
            one("service", &[&external[..], &[("auth-url", "http://new.default.svc.cluster.local/auth")]].concat()),
            one("route", &[("auth-url", "http://canary.localhost/auth")]),
            one("outside", &[("auth-url", "http://127.200.0.1/auth")]),
            one("stray", &[("auth-url", "https://sso.example/verify")]),
            ingress("any", "/", "old", &[]),
            one("ranges", &[("whitelist-source-range", "127.0.0.9/32")]),
            one("moved", &[("permanent-redirect", "https://example.com$request_uri")]),
            one("canary", &[]),
            ingress("next", "canary.localhost/", "new", &[("canary", "true"), ("canary-by-header", "X-Next")]),
        ];
        apply(&k, &all);
        for (args, text) in [
            ("rewrite.localhost/API/a%20b?c", "old got GET /v1/a%20b?c HTTP/1.1\nhost: in"),
            ("basic.localhost", "www-authenticate: Basic"),
            ("-u ann:wrong basic.localhost", "HTTP/1.1 401"),
            (
                "-u ann:test -H origin:https://a.example basic.localhost",
                "access-control-allow-origin: https://a.example",
            ),
            ("-u ann:test basic.localhost", "old got"),
            (
                "-X OPTIONS -H origin:https://a.example -H access-control-request-method:PUT basic.localhost",
                "HTTP/1.1 204",
            ),
            ("service.localhost/a", "location: https://id.example/in?rd=http%3A%2F%2Fservice.localhost%2Fa"),
            ("-H token:1 -H x-user:root service.localhost", "\nx-user: ann\n"),
            ("route.localhost", "HTTP/1.1 401"),
            ("-H token:1 route.localhost", "old got"),
            ("-H token:1 outside.localhost", "HTTP/1.1 500"),
            ("stray.localhost", "HTTP/1.1 500"),
            ("--http2-prior-knowledge -I ranges.localhost", "HTTP/2 403"),
            ("ranges.localhost", "HTTP/1.1 403"),
            ("--interface 127.0.0.9 ranges.localhost", "x-forwarded-for: 127.0.0.9"),
            ("moved.localhost/a?b", "location: https://example.com/a?b"),
            ("-H x-next:always canary.localhost", "new got"),
            ("--http2-prior-knowledge -H cookie:a=1 -H cookie:b=2 canary.localhost", "cookie: a=1; b=2"),
        ] {
            assert!(!curl_until(&args.split(' ').collect::<Vec<_>>(), text).contains("root"));
        }
    });
}

#[test]
#[ignore = "needs root"]
fn bad_certificates_and_a_taken_port_are_named() {
    on_a_host("gateway-faults", &[], |up| {
        let k = up.kubectl();
        let of_the_host = TcpListener::bind("0.0.0.0:80").unwrap();
        apply(&k, &echo_service("web"));
        apply(
            &k,
            &[
                with_tls(ingress("shop", "shop.example/", "web", &[]), "tls"),
                ingress("fine", "a.localhost/", "web", &[]),
            ],
        );
        let names = |cause: &str| {
            let text = || why(up.kubeconfig(), "ingress/shop").1;
            until(TIMEOUT, cause, || text().contains(cause), text);
            curl_until(&["-k", "https://a.localhost"], "web got");
        };
        names("FAIL PortBlocked");
        names("FAIL InvalidCertificate: Secret default/tls does not exist");
        let request = ["-k", "--resolve", "shop.example:443:127.0.0.1", "https://shop.example"];
        has(&curl(&request), "unrecognized name");
        let mut mixed = tls_secret("tls", "shop.example", 2999);
        mixed["data"]["tls.key"] = tls_secret("tls", "shop.example", 2999)["data"]["tls.key"].take();
        apply(&k, &[mixed]);
        names("tls.key does not match the first certificate");
        apply(&k, &[tls_secret("tls", "shop.example", 2020)]);
        names("has a certificate that expired at 2020-01-01");
        k.wait_for_output(TIMEOUT, &["get", "events", "--field-selector=reason=InvalidCertificate"], &["expired"]);
        apply(&k, &[tls_secret("tls", "shop.example", 2999)]);
        curl_until(&[&request[..], &["-v"]].concat(), "2999 GMT");
        drop(of_the_host);
    });
}

#[test]
#[ignore = "needs root"]
fn a_gateway_splits_requests_and_relays_tls() {
    on_a_host("gateway-api", &[], |up| {
        let k = up.kubectl();
        let group = "gateway.networking.k8s.io";
        super::define_gateway_api(&k);
        apply(&k, &[echo_service("old"), echo_service("new")].concat());
        k.ok_with(&["apply", "-f", "-"], &Web::named("web").service());
        let object = |kind: &str, spec| json!({"apiVersion": format!("{group}/v1"), "kind": kind, "metadata": {"name": "x"}, "spec": spec});
        let listeners = json!([{"name": "http", "port": 8080, "protocol": "HTTP"},
            {"name": "tls", "port": 8443, "protocol": "TLS", "tls": {"mode": "Passthrough"}}]);
        let route =
            |kind, backends| object(kind, json!({"parentRefs": [{"name": "x"}], "rules": [{"backendRefs": backends}]}));
        apply(
            &k,
            &[
                object("Gateway", json!({"gatewayClassName": "steersman", "listeners": listeners})),
                route(
                    "HTTPRoute",
                    json!([{"name": "old", "port": 80}, {"name": "new", "port": 80}, {"name": "web", "port": 8080, "weight": 0}]),
                ),
                route("TLSRoute", json!([{"name": "kubernetes", "port": 443}])),
            ],
        );
        k.ok(&["wait", "--for=condition=Programmed", "gateway/x", "--timeout=60s"]);
        ["old got", "new got"].iter().for_each(|text| drop(curl_until(&["localhost:8080"], text)));
        curl_until(&["-kv", "https://localhost:8443/version"], "steersman-api");
        has(&why(up.kubeconfig(), "httproute/x").1, "service default/new:80 routes to 127.200.0.1");
        k.ok(&["delete", "gateway", "x"]);
        curl_until(&["localhost:8080"], "connect to");
    });
}

#[test]
#[ignore = "needs root"]
fn the_settings_give_a_default_certificate_and_the_clients_of_a_proxy() {
    on_a_host("gateway-settings", &[], |up| {
        let k = up.kubectl();
        let settings = |data: Value| {
            let metadata = json!({"name": "steersman-gateway", "namespace": "kube-system"});
            apply(&k, &[json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data})]);
        };
        let limits = [("limit-rpm", "1"), ("limit-burst-multiplier", "0"), ("force-ssl-redirect", "true")];
        let mut relayed = ingress("api", "api.example/", "kubernetes", &[("ssl-passthrough", "true")]);
        relayed["spec"]["rules"][0]["http"]["paths"][0]["backend"]["service"]["port"] = json!({"number": 443});
        apply(&k, &echo_service("web"));
        apply(
            &k,
            &[
                tls_secret("wild", "*.shop.example", 2999),
                with_tls(ingress("shop", "a.shop.example/", "web", &[]), ""),
                ingress("limited", "limited.localhost/", "web", &limits),
                relayed,
            ],
        );
        settings(
            json!({"proxy-real-ip-cidr": "127.0.0.9", "use-forwarded-headers": "true", "limit-req-status-code": "429",
            "default-ssl-certificate": "default/wild", "worker-processes": "2"}),
        );
        k.wait_for_output(TIMEOUT, &["get", "events", "-n", "kube-system"], &["the key worker-processes is ignored"]);
        let secure = ["-kv", "--resolve", "a.shop.example:443:127.0.0.1", "https://a.shop.example"];
        has(&curl_until(&secure, "web got"), "2999 GMT");
        curl_until(&["-kv", "--resolve", "api.example:443:127.0.0.1", "https://api.example/version"], "steersman-api");

        let forwarded = ["-Hx-forwarded-proto:https", "-Hx-forwarded-for:192.0.2.7", "limited.localhost"];
        curl_until(&forwarded, "HTTP/1.1 308");
        let trusted = [&["--interface", "127.0.0.9"], &forwarded[..]].concat();
        has(&curl(&trusted), "x-real-ip: 192.0.2.7");
        has(&curl(&trusted), "HTTP/1.1 429");

        settings(
            json!({"proxy-real-ip-cidr": "127.0.0.9", "use-proxy-protocol": "true", "default-ssl-certificate": "default/wild"}),
        );
        curl_until(&[&["--interface", "127.0.0.9", "--haproxy-protocol"], &secure[..]].concat(), "web got");
    });
}
