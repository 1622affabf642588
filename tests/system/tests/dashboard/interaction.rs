//! User interactions: responsive pages, actions with a preview, and the history.

use super::browser::{Browser, Page};
use super::cluster;
use serde_json::json;
use steersman_tests::steer::Options;

/// A healthy deployment, one with unschedulable pods, and one whose log contains markup and
/// terminal escape sequences.
const MANIFEST: &str = r#"
apiVersion: apps/v1
kind: Deployment
metadata: {name: checkout}
spec:
  replicas: 6
  selector: {matchLabels: {app: checkout}}
  template:
    metadata: {labels: {app: checkout}}
    spec: {runtimeClassName: simulated, containers: [{name: main, image: "shop/checkout:1", resources: {requests: {cpu: "4"}}}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: vision}
spec:
  selector: {matchLabels: {app: vision}}
  template:
    metadata: {labels: {app: vision}}
    spec: {runtimeClassName: simulated, containers: [{name: main, image: "<img src=x onerror=alert(1)>", resources: {requests: {cpu: "400"}}}]}
---
apiVersion: v1
kind: Pod
metadata: {name: printer, annotations: {note: "<script>alert(2)</script>"}}
spec:
  runtimeClassName: process
  terminationGracePeriodSeconds: 0
  containers:
    - name: main
      command: [sh, -c, "printf '<b onclick=alert(3)>bold</b> \\033[31mred\\033[0m \\001\\342\\200\\256txt\\n'; while :; do echo tick; sleep 0.2; done"]
---
apiVersion: v1
kind: Service
metadata: {name: checkout}
spec: {selector: {app: checkout}, ports: [{port: 80}]}
"#;

const PAGES: [(&str, &str); 7] = [
    ("overview", "#/"),
    ("map", "#/map"),
    ("workloads", "#/workloads"),
    ("workload", "#/workload/Deployment/default/checkout"),
    ("pod", "#/pod/default/printer"),
    ("events", "#/events"),
    ("create", "#/create"),
];

/// Cordons or uncordons a node and returns the milliseconds until the map shows it.
const CHANGE: &str = "(async () => {
    const began = performance.now(), headers = {'Content-Type': 'application/merge-patch+json'};
    await (await import('/js/api.js')).request('/api/v1/nodes/simulated-0002', {method: 'PATCH', headers, body: '{\"spec\":{\"unschedulable\":CLOSED}}'});
    while (document.querySelector('main').textContent.includes('is cordoned') !== CLOSED) await new Promise(requestAnimationFrame);
    return performance.now() - began;
})()";

/// Rules for axe: WCAG up to 2.2, levels A and AA.
const WCAG: &str = "['wcag2a', 'wcag2aa', 'wcag21a', 'wcag21aa', 'wcag22aa']";
const CONTRAST: &str = "{type: 'rule', values: ['color-contrast']}";
/// A phone, a wide screen, and a laptop.
const SIZES: [(u32, u32); 3] = [(390, 844), (1920, 1080), (1280, 860)];

/// Asserts that the page has no errors and does not overflow.
async fn assert_clean(page: &mut Page, at: &str) {
    assert_eq!(page.errors, Vec::<String>::new(), "{at}");
    let over = page.eval("document.documentElement.scrollWidth - innerWidth").await;
    assert_eq!(over, json!(0), "{at} is wider than the screen");
}

#[tokio::test]
async fn users_view_and_control_a_cluster() {
    let dir = tempfile::tempdir().expect("a folder");
    let file = dir.path().join("shop.yaml");
    std::fs::write(&file, MANIFEST).expect("written");
    let words = ["--simulated-nodes", "4", "-f", &file.display().to_string()];
    let (_up, link) = cluster(Options::with(&words));
    let browser = Browser::start();
    let mut page = browser.page(1280, 860).await;
    page.set_theme("light").await;

    // The link signs in and disappears from the URL; the overview shows the problem and a fix.
    page.open(&link).await;
    page.wait_text("One problem needs attention.").await;
    assert!(!page.eval("location.href").await.to_string().contains("sign-in"));
    assert_eq!(page.eval("document.cookie").await, "", "scripts cannot read it");
    page.wait_text("Deployment vision: a pod fits on no node: it requests").await;
    page.wait_text("Lower the request, or add a larger node.").await;

    // Names and logs are shown as text, including markup and characters that change the text
    // direction.
    page.navigate("#/pod/default/printer").await;
    page.wait_text("<b onclick=alert(3)>bold</b> red ␁\\u202etxt").await;
    page.navigate("#/workload/Deployment/default/vision").await;
    page.wait_text("the image <img src=x onerror=alert(1)>").await;
    assert_eq!(page.eval("document.querySelectorAll('main img, main b[onclick]').length").await, 0);

    // Actions have a preview, the server validates them, and the result appears without a reload.
    page.navigate("#/workload/Deployment/default/checkout").await;
    page.click("Scale").await;
    page.wait_text("It already has 6 replicas.").await;
    page.wait_text("In namespace default").await;
    page.eval("document.querySelector('dialog input').select()").await;
    page.type_text("8").await;
    page.wait_text("Replicas: 6 → 8.").await;
    page.wait_text("The dry run succeeded.").await;
    page.screenshot("scale").await;
    page.press("Enter").await;
    page.wait_text("8 of 8 pods are ready.").await;
    page.until("!document.querySelector('dialog[open]')").await;

    // Changes appear within 200 ms on an idle machine, but other tests run in parallel.
    page.navigate("#/map").await;
    page.until("document.querySelector('.nodes li')").await;
    let mut quickest = f64::MAX;
    for closed in [true, false, true, false] {
        let took = page.eval(&CHANGE.replace("CLOSED", &closed.to_string())).await;
        quickest = quickest.min(took.as_f64().expect("milliseconds"));
    }
    eprintln!("a change is seen after {quickest:.0} ms");

    check_history(&mut page).await;
    create(&mut page).await;
    check_keyboard(&mut page).await;
    assert_clean(&mut page, "after all of it").await;
    for (name, hash) in PAGES {
        page.navigate(hash).await;
        check_appearance(&mut page, name).await;
    }
}

/// Shows a past state of the cluster and returns to the present.
async fn check_history(page: &mut Page) {
    page.navigate("#/").await;
    let before = page.eval("new Date(Date.now() - 1000).toISOString()").await;
    page.click("vision").await;
    page.click("Delete").await;
    page.wait_text("Its pod is deleted").await;
    page.click("Delete").await;
    page.until("location.hash === '#/workloads'").await;
    page.navigate("#/").await;
    page.wait_text("No problems found.").await;
    page.navigate(&format!("#/?at={}", before.as_str().expect("a time"))).await;
    page.wait_text("One problem needs attention.").await;
    page.wait_text("Later events").await;
    assert_eq!(page.eval("document.documentElement.dataset.when").await, "past");
    page.screenshot("past").await;
    // Before the start of the history.
    page.navigate("#/?at=2001-01-01T00:00:00Z").await;
    page.click("Back to now").await;
    page.wait_text("No problems found.").await;

    // The hidden button keeps its space, so the track does not resize. The slider's smallest step leaves the present.
    assert_eq!(page.eval("document.querySelector('#time button').offsetWidth > 0").await, true);
    page.eval("document.querySelector('#time input').focus()").await;
    page.press("ArrowLeft").await;
    page.until("document.documentElement.dataset.when === 'past'").await;
    page.click("Back to now").await;
    page.wait_text("Live").await;
}

/// Creates a workload with the form; the server validates the input.
async fn create(page: &mut Page) {
    page.navigate("#/create").await;
    page.wait_text("The server would accept this").await;
    // With an image, the pod runs the image's command, and not on the host.
    page.fill("[name=image]", "nginx").await;
    page.until("/^(?!.*(runtimeClassName|command)).*image: nginx/s.test(document.querySelector('textarea').value)")
        .await;
    page.fill("[name=image]", " ").await;
    page.fill("[name=command]", "sh -c \"echo hello, world; exec sleep 999\"").await;
    page.eval("document.querySelector('[name=name]').select()").await;
    page.type_text("Not A Name").await;
    page.wait_text("The server would refuse this").await;
    page.wait_text("metadata.name").await;
    page.screenshot("refused").await;
    page.eval("document.querySelector('[name=name]').select()").await;
    page.type_text("hello").await;
    page.wait_text("deployment.apps/hello created (server dry run)").await;
    page.click("Create").await;
    page.wait_text("2 of 2 pods are ready.").await;
    page.until("document.querySelector('.lines').textContent.includes('hello, world')").await;

    // Pasted manifests survive Back, and can create their own namespace.
    page.navigate("#/create").await;
    page.wait_text("This changes objects that already exist").await;
    let namespace = "{apiVersion: v1, kind: Namespace, metadata: {name: new}}";
    let map = "apiVersion: v1\nkind: ConfigMap\nmetadata:\n\n  name: pasted\n  namespace: new\n";
    page.fill("textarea", &format!("{namespace}\n---\n{map}")).await;
    page.navigate("#/map").await;
    page.until("document.querySelector('steer-create') === null").await;
    page.eval("history.back()").await;
    page.wait_text("ConfigMap pasted cannot be checked until its namespace exists").await;
    page.click("Create").await;
    page.until("location.hash === '#/object/ConfigMap/new/pasted'").await;
    page.wait_text("resourceVersion").await;
}

/// Navigates and performs actions with the keyboard only.
async fn check_keyboard(page: &mut Page) {
    page.eval("document.querySelector('.skip').focus()").await;
    page.press("Enter").await;
    assert_eq!(page.eval("document.activeElement.id === 'main' && location.hash.includes('pasted')").await, true);
    page.press("m").await;
    page.until("location.hash === '#/map'").await;
    page.press("/").await;
    page.type_text("checkout deployment").await;
    page.press("Escape").await;
    page.press("/").await;
    page.type_text("printer pod").await;
    page.press("Enter").await;
    page.until("location.hash === '#/pod/default/printer'").await;
    page.navigate("#/map").await;
    page.until("document.querySelector('canvas')").await;
    page.eval("document.querySelector('canvas').focus()").await;
    page.press("ArrowRight").await;
    page.press("Enter").await;
    page.until("location.hash.startsWith('#/pod/')").await;
}

/// Shows the page in dark mode on a phone, then in three screen sizes, and checks accessibility. A
/// theme only changes contrasts.
pub(crate) async fn check_appearance(page: &mut Page, name: &str) {
    for (theme, rules, sizes) in [("dark", CONTRAST, &SIZES[..1]), ("light", WCAG, &SIZES[..])] {
        page.set_theme(theme).await;
        for &(width, height) in sizes {
            page.resize(width, height).await;
            page.until("document.querySelector('h1')?.textContent").await;
            page.screenshot(&format!("{name}-{width}-{theme}")).await;
            assert_clean(page, &format!("{name} at {width}")).await;
        }
        let violations = page.axe_violations(rules).await;
        assert!(violations.is_empty(), "{name}, {theme}:\n{}", violations.join("\n"));
    }
}
