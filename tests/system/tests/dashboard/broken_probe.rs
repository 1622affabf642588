//! What the pages show after one change has scaled a Deployment and broken its probe.

use super::browser::{Browser, Page};
use super::cluster;
use serde_json::json;
use steersman_tests::steer::Options;

const WORKLOAD: &str = "#/workload/Deployment/default/hello";

/// Replaces the samples of the last hour, which take minutes to collect: a host that uses much, and a pod that uses little.
const SAMPLES: &str = "{
    const real = fetch;
    window.fetch = (path, options) => {
        if (!path.includes('samples=true')) return real(path, options);
        const usage = {cpu: '1m', memory: path.includes('/nodes?') ? '11Gi' : '57Mi'};
        const samples = [3, 2, 1].map(ago => ({timestamp: new Date(Date.now() - ago * 6e4).toISOString(), usage}));
        return Promise.resolve(Response.json({items: [{samples}]}));
    };
}";

fn hello(replicas: u32, probe: &str) -> String {
    let container = json!({"name": "main", "command": ["sleep", "600"], "resources": {"requests": {"memory": "64Mi"}},
        "livenessProbe": {"exec": {"command": [probe]}, "periodSeconds": 1, "failureThreshold": 1}});
    let pod = json!({"runtimeClassName": "process", "terminationGracePeriodSeconds": 0, "containers": [container]});
    let template = json!({"metadata": {"labels": {"app": "hello"}}, "spec": pod});
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "hello"},
        "spec": {"replicas": replicas, "selector": {"matchLabels": {"app": "hello"}}, "template": template}})
    .to_string()
}

async fn wait_for_text_of(page: &mut Page, selector: &str, text: &str) {
    page.until(&format!("document.querySelector('{selector}')?.textContent.includes({})", json!(text))).await;
}

#[tokio::test]
async fn a_phone_shows_the_whole_change_and_the_usage_of_pods() {
    let (up, link) = cluster(Options::with(&["--node-name", "first"]));
    let k = up.kubectl();
    k.ok_with(&["apply", "-f", "-"], &hello(2, "true"));
    k.ok_with(&["apply", "-f", "-"], &hello(1, "false"));
    let browser = Browser::start();
    let mut page = browser.page(390, 844).await;
    page.call("Page.addScriptToEvaluateOnNewDocument", json!({"source": SAMPLES})).await;
    page.open(&link).await;
    wait_for_text_of(&mut page, ".workloads", "hello").await;

    for (name, hash) in [("probe-overview", "#/"), ("probe-workload", WORKLOAD)] {
        page.navigate(hash).await;
        let is_shown = format!(
            "!!document.querySelector('.overview') === {} && \
             document.querySelector('.findings')?.textContent.includes('livenessProbe.exec.command')",
            hash == "#/"
        );
        let width = page.until(&format!("{is_shown} && document.documentElement.scrollWidth")).await;
        page.screenshot(name).await;
        assert_eq!(width, 390, "{name} is wider than the screen");
    }
    wait_for_text_of(&mut page, ".history", "spec.replicas: 2 -> 1, spec.template.spec.containers").await;
    wait_for_text_of(&mut page, ".trends", "Revision 2").await;
    page.until("document.querySelector('[data-span=Week]').click() ?? true").await;
    page.until(
        "!!document.querySelector('[data-span=Week][aria-pressed=true]') && !!document.querySelector('.rollouts')",
    )
    .await;
    page.screenshot("probe-week").await;

    for hash in ["#/", "#/node/first"] {
        page.navigate(hash).await;
        page.until(&format!("!!document.querySelector('.overview') === {}", hash == "#/")).await;
        wait_for_text_of(&mut page, ".charts", "Memory57 MiB").await;
    }
    assert_eq!(page.errors, Vec::<String>::new());
}
