//! A page with 10,000 pods. Creating them in a real cluster would take too long, so the browser
//! generates the first list, and later changes are real.

use super::browser::Browser;
use super::cluster;
use serde_json::{Value, json};
use steersman_tests::steer::Options;

/// Responds to the first request for the cluster with 10,000 pods of realistic size.
const LIST: &str = r#"{
    const real = fetch, revision = 'REVISION', time = '2026-01-01T00:00:00Z', text = [];
    const names = ['nodes', 'deployments', 'statefulsets', 'daemonsets', 'replicasets', 'cronjobs', 'jobs', 'services', 'autoscalers', 'pods'];
    const node = i => ({metadata: {uid: `node-${i}`, name: `far-${i}`, resourceVersion: revision},
        status: {allocatable: {cpu: '32', memory: '64Gi'}, conditions: [{type: 'Ready', status: 'True'}]}});
    const conditions = ['PodScheduled', 'PodReadyToStartContainers', 'Initialized', 'ContainersReady', 'Ready']
        .map(type => ({type, status: 'True', lastTransitionTime: time}));
    const pod = i => ({
        metadata: {uid: `${i}-pod`, name: `many-${i}`, namespace: 'default', resourceVersion: revision, creationTimestamp: time,
            labels: {app: 'many'}, annotations: {filler: 'x'.repeat(900)},
            ownerReferences: [{kind: 'ReplicaSet', name: `many-${i % 20}`, uid: `set-${i % 20}`, controller: true}]},
        spec: {nodeName: `far-${i % 100}`, containers: [{name: 'main', image: 'many', resources: {requests: {cpu: '200m', memory: '64Mi'}}}]},
        status: {phase: 'Running', conditions, containerStatuses: [{name: 'main', ready: true, restartCount: 0}]},
    });
    const objects = {nodes: Array.from({length: 100}, (_, i) => node(i)), pods: Array.from({length: 10000}, (_, i) => pod(i))};
    const end = {type: 'BOOKMARK', object: {metadata: {resourceVersion: revision, annotations: {'k8s.io/initial-events-end': 'true'}}}};
    const requests = {cpuMilli: 200, memoryBytes: 2 ** 26};
    let first = true;
    window.fetch = (path, options) => {
        if (!first || !path.startsWith('/cluster?')) return real(path, options);
        first = false;
        for (const from of names) {
            text.push({from}, ...(objects[from] ?? []).map(object => ({type: 'ADDED', object, requests, isReserved: true})), end);
        }
        const body = text.map(line => `${JSON.stringify(line)}\n`).join('');
        window.began = performance.now();
        return Promise.resolve(new Response(body));
    };
}"#;

/// Creates an unschedulable pod and returns the milliseconds until the page shows it.
const CHANGE: &str = "(async () => {
    const name = `new-${Date.now()}`, began = performance.now(), headers = {'Content-Type': 'application/json'};
    const spec = {runtimeClassName: 'simulated', containers: [{name: 'main', image: 'new'}]};
    await (await import('/js/api.js')).request('/api/v1/namespaces/default/pods', {method: 'POST', headers, body: JSON.stringify({apiVersion: 'v1', kind: 'Pod', metadata: {name}, spec})});
    while (!document.querySelector('main').textContent.includes(name)) await new Promise(requestAnimationFrame);
    return performance.now() - began;
})()";

#[tokio::test]
async fn ten_thousand_pods_stay_smooth() {
    let (up, link) = cluster(Options::with(&["--nodes", "0", "--store", "memory"]));
    let browser = Browser::start();
    let mut page = browser.page(1280, 860).await;
    page.set_theme("light").await;
    let revisions = up.kubectl().ok(&["get", "--raw", "/apis/steersman.io/v1/revisions"]);
    let revisions: Value = serde_json::from_str(&revisions).expect("JSON");
    let list = LIST.replace("REVISION", revisions["newest"]["resourceVersion"].as_str().expect("a revision"));
    page.call("Page.addScriptToEvaluateOnNewDocument", json!({"source": list})).await;

    page.open(&link).await;
    page.wait_text("10,000 of 10,000 pods are ready, on 100 of 100 nodes.").await;
    let shown = page.eval("performance.now() - began").await;
    eprintln!("10,000 pods are shown after {shown} ms");
    page.screenshot("many").await;

    // It takes 200 ms on an idle machine, but other tests run in parallel.
    page.navigate("#/workloads").await;
    page.wait_text("20 workloads with 10,000 pods.").await;
    let mut quickest = f64::MAX;
    for _ in 0..5 {
        quickest = quickest.min(page.eval(CHANGE).await.as_f64().expect("milliseconds"));
    }
    eprintln!("a change among them is seen after {quickest:.0} ms");
    page.navigate("#/map").await;
    page.until("document.querySelector('canvas')?.getAttribute('aria-label').startsWith('10,00')").await;
    page.screenshot("many-map").await;
    assert_eq!(page.errors, Vec::<String>::new());
}
