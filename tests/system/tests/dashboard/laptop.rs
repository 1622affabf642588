//! The dashboard that `steer dashboard` serves through the kubeconfig of a grant, with applications and releases.

use super::browser::{Browser, Page};
use super::interaction::check_appearance;
use serde_json::{Value, json};
use std::time::Duration;
use steersman_tests::kubectl::{Kubectl, Running, binaries};
use steersman_tests::steer::{Options, binary};

const TIMEOUT: Duration = Duration::from_secs(60);
const ROWS: &str = "[...document.querySelectorAll('tbody tr')]";
/// `first-password` in base64.
const FIRST_PASSWORD: &str = "Zmlyc3QtcGFzc3dvcmQ=";
/// `third-password` in base64.
const THIRD_PASSWORD: &str = "dGhpcmQtcGFzc3dvcmQ=";

/// Starts `steer dashboard`, and signs in by its link.
async fn open(steer: &Kubectl, words: &[&str], page: &mut Page) -> Running {
    let dashboard = steer.start(words);
    dashboard.wait_for_output(TIMEOUT, "\n");
    page.open(dashboard.stdout().trim()).await;
    dashboard
}

async fn status(page: &mut Page, method: &str, path: &str) -> Value {
    let request = format!("api.request('{path}', {{method: '{method}'}})");
    page.eval(&format!("import('/js/api.js').then(api => {request}).then(response => response.status)")).await
}

#[tokio::test]
async fn a_grant_opens_the_dashboard_of_its_namespace_and_rolls_back() {
    let up = super::start(Options::with(&["--default-runtime", "process"]));
    let admin = up.kubectl().with_program(binary());
    let file = tempfile::NamedTempFile::new().expect("a file");
    let grant = ["access", "grant", "ann", "--role=edit", "--namespace=shop", "--allow-host-access"];
    std::fs::write(&file, admin.ok(&grant)).expect("written");
    let steer = Kubectl::new(&binaries()[0], file.path()).with_program(binary());
    let k = up.kubectl().in_namespace("shop");
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "ours"}, "spec": {
        "terminationGracePeriodSeconds": 0,
        "containers": [{"name": "main", "command": ["sh", "-c", "echo open for business; exec sleep 600"]}]}});
    k.ok_with(&["create", "-f", "-"], &pod.to_string());
    k.ok(&["create", "service", "clusterip", "web", "--tcp=80"]);
    k.ok(&["create", "ingress", "web", "--rule=shop.example.com/cart*=web:80"]);
    up.kubectl().ok(&["create", "deployment", "theirs", "--image=a", "--replicas=0"]);

    let browser = Browser::start();
    let mut page = browser.page(1280, 800).await;
    let _dashboard = open(&steer, &["dashboard"], &mut page).await;
    page.wait_text("1 of 1 pod is ready in shop.").await;
    page.until(r"/^http:\/\/shop.example.com(:\d+)?\/cart$/.test(document.querySelector('a.outward').href)").await;
    page.until("/problems? (found|need)/.test(document.querySelector('h1').textContent)").await;
    assert!(!page.contains("theirs").await);
    page.screenshot("laptop").await;
    assert_eq!(status(&mut page, "GET", "/api/v1/namespaces/default/pods").await, 403);
    assert_eq!(status(&mut page, "GET", "/api/v1/namespaces/shop/services/web:80/proxy/").await, 403);
    page.navigate("#/pod/shop/ours").await;
    page.wait_text("open for business").await;
    page.click("Shell").await;
    page.until("document.activeElement.matches('.terminal textarea')").await;
    page.type_text("echo sum $((2 + 3))\n").await;
    page.wait_text("sum 5").await;

    check_releases(&mut page, &steer, &k).await;
    assert_eq!(page.errors, Vec::<String>::new());

    let mut viewer = browser.page(1280, 800).await;
    let _read_only = open(&steer, &["dashboard", "--view"], &mut viewer).await;
    viewer.wait_text("ours").await;
    assert_eq!(status(&mut viewer, "GET", "/api/v1/namespaces/shop/secrets").await, 403);
    assert_eq!(status(&mut viewer, "DELETE", "/api/v1/namespaces/shop/pods/ours").await, 403);
    k.ok(&["delete", "release", "shop-5"]);
    let rollback = json!({"action": "rollback", "namespace": "shop", "project": "shop", "target": 2,
        "restoresSecrets": false, "restoresAccess": false});
    let request = format!("api.runAction({rollback}, {{dry: false, print() {{}}}})");
    assert_eq!(
        viewer.eval(&format!("import('/js/api.js').then(api => {request}).catch(error => error.code)")).await,
        403
    );
    viewer.navigate("#/releases").await;
    viewer.wait_text("Succeeded, current").await;
    assert!(!viewer.contains("Roll back").await);

    admin.ok(&["access", "revoke", "ann"]);
    assert_eq!(status(&mut page, "GET", "/api/v1/namespaces/shop/pods").await, 401);
}

/// Releases a project that has only a Secret and a ConfigMap.
fn deploy(steer: &Kubectl, version: &str) {
    let dir = tempfile::tempdir().expect("a folder");
    let data = json!({"password": format!("{version}-password")});
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db"}, "stringData": data});
    let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "app"}, "data": {"mode": version}});
    std::fs::write(dir.path().join("map.json"), map.to_string()).expect("written");
    std::fs::write(dir.path().join("secret.json"), secret.to_string()).expect("written");
    steer.ok(&["deploy", "--project=shop", "--observe=0s", "-f", dir.path().to_str().expect("UTF-8")]);
}

async fn check_releases(page: &mut Page, steer: &Kubectl, k: &Kubectl) {
    // The server lacks the kind until the first release.
    page.navigate("#/releases").await;
    page.wait_text("No releases yet").await;
    deploy(steer, "first");
    deploy(steer, "second");
    page.wait_text("2 releases of 1 project.").await;
    page.until(&format!("{ROWS}[0].textContent.includes('current')")).await;
    let rows =
        format!("{ROWS}.map(row => [row.cells[0].textContent, row.cells[3].textContent, row.cells[6].textContent])");
    assert_eq!(page.eval(&rows).await, json!([["2", "ann", ""], ["1", "ann", "Roll back"]]));
    assert!(!page.contains("-password").await && !page.contains(FIRST_PASSWORD).await);
    check_appearance(page, "releases").await;
    page.resize(1280, 800).await;

    // Another release takes the number while the question is open.
    page.click("Roll back").await;
    page.wait_text("Data is not rolled back").await;
    page.wait_text("The dry run succeeded.").await;
    deploy(steer, "third");
    page.click("Roll back").await;
    page.wait_text("Another release of shop has started").await;
    page.click("Close").await;

    page.until(&format!("{ROWS}.length === 3 && {ROWS}[0].textContent.includes('current')")).await;
    page.eval(&format!("{ROWS}[2].querySelector('button').click()")).await;
    page.wait_text("a rollback to release 1 would make these changes").await;
    page.wait_text("these secrets keep their current values: secret/db.").await;
    page.click("Roll back").await;
    page.wait_text("Rolled back: shop runs release 1 again").await;
    page.until(&format!("/back to 1.*current/.test({ROWS}[0].textContent)")).await;
    k.wait_for(TIMEOUT, "configmap/app", "{.data.mode}", "first");
    k.wait_for(TIMEOUT, "secret/db", "{.data.password}", THIRD_PASSWORD);

    // The undo of a Deployment also gets its template from the server.
    k.ok(&["create", "deployment", "idle", "--image=one", "--replicas=0"]);
    let revision = r"{.metadata.annotations.deployment\.kubernetes\.io/revision}";
    k.wait_for(TIMEOUT, "deployment/idle", revision, "1");
    k.ok(&["set", "image", "deployment/idle", "*=two"]);
    k.wait_for(TIMEOUT, "deployment/idle", revision, "2");
    page.navigate("#/workload/Deployment/shop/idle").await;
    page.wait_text("Restart").await;
    page.click("Roll back").await;
    page.wait_text("The dry run succeeded.").await;
    page.click("Roll back").await;
    k.wait_for(TIMEOUT, "deployment/idle", "{.spec.template.spec.containers[0].image}", "one");
    page.navigate("#/releases").await;

    // This release waits for its objects.
    let pending = json!({"apiVersion": "steersman.io/v1", "kind": "Release", "metadata": {"name": "shop-5"},
        "spec": {"project": "shop", "number": 5, "commit": "0123456789abcdef0123",
            "images": [{"name": "shop-web", "id": format!("sha256:{}", "fe".repeat(32))}]}});
    k.ok_with(&["create", "-f", "-"], &pending.to_string());
    page.wait_text("shop-web fefefefefefe").await;
    page.click("Roll back").await;
    page.wait_text("This aborts release 5").await;
    page.screenshot("releases-pending").await;
}
