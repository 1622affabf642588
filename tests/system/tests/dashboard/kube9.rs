//! The dashboard of `steer kube9`.

use super::browser::Browser;
use super::link;
use steersman_tests::steer::{Options, SteerUp};

#[tokio::test]
async fn nodes_are_added_and_deleted() {
    let up = SteerUp::start_command("kube9", Options::default());
    let browser = Browser::start();
    let mut page = browser.page(1280, 800).await;
    page.open(&link(&up)).await;
    page.wait_text("No node has joined yet.").await;
    page.navigate("#/map").await;
    page.click("Add a node").await;
    page.click("Add").await;
    page.until("!document.querySelector('dialog[open]') && document.querySelector('.nodes li')").await;
    page.navigate("#/node/node-00001").await;
    page.click("Delete").await;
    page.wait_text("This stops its process.").await;
    page.click("Delete").await;
    page.until("location.hash === '#/map'").await;
    assert_eq!(up.kubectl().ok(&["get", "nodes", "--output=name"]), "");
    assert_eq!(page.errors, Vec::<String>::new());

    let viewer = "import('/js/api.js').then(api => api.get('/session', {method: 'POST', body: {link: KEY}})\
        .then(user => api.setPageKey(user.pageKey)).then(() => api.request('/machines/1', {method: 'POST'})))\
        .then(response => response.status)";
    let mut dashboard = std::process::Command::new(steersman_tests::steer::binary());
    let printed =
        dashboard.args(["dashboard", "--view", "--kubeconfig"]).arg(up.kubeconfig()).output().expect("starts");
    let printed = String::from_utf8_lossy(&printed.stdout);
    let key = printed.trim().rsplit('/').next().expect("a link");
    assert_eq!(page.eval(&viewer.replace("KEY", &format!("{key:?}"))).await, 403);
}
