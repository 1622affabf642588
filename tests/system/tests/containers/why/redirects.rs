//! An application that sends its visitors to an address that they cannot reach.

use super::{options, prints};
use crate::gateway::ingress;
use crate::network::service;
use crate::routed::load;
use crate::{catalog, has, pod, start};
use serde_json::json;
use steersman_tests::netns::Hosts;
use steersman_tests::steer::{SteerUp, binary};

/// Serves `/cgi-bin/to/HOST`, which redirects to the login page of that host.
const SERVER: &str = r#"mkdir /tmp/cgi-bin; cd /tmp; touch index.html; cat > cgi-bin/to <<'END'
#!/bin/sh
printf 'Status: 302 Found\r\nLocation: http:/%s/login?token=hush\r\n\r\n' $PATH_INFO
END
chmod +x cgi-bin/to; exec httpd -f -p 80"#;

#[test]
#[ignore = "needs root"]
fn a_url_that_redirects_to_an_internal_address_does_not_work() {
    let hosts = Hosts::new("why-redirect");
    hosts.on(0, || {
        let up = SteerUp::start_with(options(&hosts, "a"));
        load(binary(), &catalog::busybox().docker_archive(&["busybox:1"]), up.data().path());
        let k = up.kubectl();
        let probe = json!({"httpGet": {"port": 80}, "periodSeconds": 1, "timeoutSeconds": 10});
        let web = pod("web", json!({}), json!({"command": ["sh", "-c", SERVER], "readinessProbe": probe}));
        let site = ingress("shop", "shop.example/", "web", &[]);
        start(&k, &[web, service("web", json!([{"name": "http", "port": 80}])), site]);

        let steer = k.with_program(binary());
        let failed = prints(&steer, "why http://shop.example/cgi-bin/to/localhost:8000", 1, "FAIL InternalRedirect");
        has(&failed, "fails: the application redirects to http://localhost:8000, which visitors cannot reach");
        assert!(!failed.contains("hush"), "{failed}");
        prints(&steer, "why http://shop.example/cgi-bin/to/login.example", 0, ": works");
    });
}
