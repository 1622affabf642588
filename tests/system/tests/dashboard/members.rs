//! A user with a role in one namespace.

use super::browser::Browser;
use super::{cluster, origin};
use steersman_tests::kubectl::Kubectl;
use steersman_tests::steer::{Options, binary};

#[tokio::test]
async fn a_member_sees_its_namespace_until_its_access_is_revoked() {
    let (up, link) = cluster(Options::with(&["--default-runtime", "simulated", "--simulated-nodes", "1"]));
    let k = up.kubectl();
    let steer: Kubectl = k.with_program(binary());
    k.ok(&["create", "namespace", "team"]);
    k.ok(&["create", "deployment", "ours", "--image=a", "--namespace=team"]);
    k.ok(&["create", "deployment", "theirs", "--image=a"]);
    let kubeconfig = steer.ok(&["access", "grant", "ann", "--role=edit", "--namespace=team"]);

    let browser = Browser::start();
    let mut page = browser.page(1280, 800).await;
    page.sign_in(origin(&link), &kubeconfig, false).await;
    page.wait_text("ours").await;
    k.ok(&["create", "deployment", "later", "--image=a", "--namespace=team"]);
    page.wait_text("later").await;
    assert_eq!(page.eval("document.body.innerText.includes('theirs')").await, false);
    k.ok(&["create", "configmap", "our-settings", "--namespace=team"]);
    k.ok(&["create", "configmap", "their-settings"]);
    page.navigate("#/kind/ConfigMap").await;
    page.wait_text("our-settings").await;
    assert!(!page.contains("their-settings").await);
    let status = |path: &str| {
        format!("import('/js/api.js').then(api => api.request('{path}')).then(response => response.status)")
    };
    assert_eq!(page.eval(&status("/api/v1/namespaces/default/pods")).await, 403);
    assert_eq!(
        page.eval("import('/js/api.js').then(api => api.get('/session')).then(user => user.canWrite)").await,
        true
    );
    page.navigate("#/workload/Deployment/default/theirs").await;
    page.wait_text("Your role does not allow you to view the namespace default.").await;

    // A read-only session has fewer rights than the role. After signing out, Back shows none of its data.
    let mut viewer = browser.page(1280, 800).await;
    viewer.sign_in(origin(&link), &kubeconfig, true).await;
    viewer.wait_text("ann (read-only)").await;
    assert_eq!(viewer.eval(&status("/api/v1/namespaces/team/secrets")).await, 403);
    viewer.navigate("#/workloads").await;
    viewer.wait_text("later").await;
    viewer.eval("void document.querySelector('#user button').click()").await;
    viewer
        .until(
            "performance.getEntriesByType('navigation')[0].type === 'reload' && !!document.querySelector('.sign-in')",
        )
        .await;
    viewer.eval("history.back()").await;
    viewer.until("location.hash === '#/' && !!document.querySelector('.sign-in')").await;
    assert!(!viewer.contains("later").await);

    steer.ok(&["access", "revoke", "ann"]);
    assert_eq!(page.eval(&status("/api/v1/namespaces/team/pods")).await, 401);
}
