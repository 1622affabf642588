//! Behaviour of the dashboard when the server, the session or the history is gone.

use super::browser::Browser;
use super::cluster;
use steersman_tests::process::Signal;
use steersman_tests::steer::{Options, free_address};

#[tokio::test]
async fn the_dashboard_resumes_after_a_server_restart() {
    let listen = Some(free_address());
    let site = free_address();
    let options = Options::with(&["--simulated-nodes", "1", "--nodes", "0", "--dashboard", &site]);
    let (mut up, link) = cluster(Options { listen: listen.clone(), ..options });
    let browser = Browser::start();
    let mut page = browser.page(1280, 860).await;
    page.open(&link).await;
    page.wait_text("No pods yet.").await;
    page.wait_text("Live").await;

    let data = up.data();
    up.stop(Signal::KILL);
    page.wait_text("Last update").await;
    page.wait_text("No pods yet.").await;

    // The session and the history survive a restart of the server.
    let mut options = Options::with(&["--simulated-nodes", "2", "--nodes", "0", "--dashboard", &site]);
    (options.data, options.listen) = (Some(data), listen);
    let up = crate::start(options);
    page.wait_text("2 nodes are ready.").await;
    page.wait_text("Live").await;

    // After signing out in another tab, the page requests a sign-in and keeps its URL.
    page.navigate("#/map").await;
    page.eval("import('/js/api.js').then(api => api.request('/session', {method: 'DELETE'})).then(() => 0)").await;
    page.wait_text("Your session has ended.").await;
    page.screenshot("signed-out").await;

    // Going back must not replace the form with the cached cluster.
    page.eval("new Promise(done => { addEventListener('hashchange', () => done(0)); history.back(); })").await;
    assert!(page.contains("Your session has ended.").await && !page.contains("2 nodes are ready.").await);

    page.eval("document.querySelector('[name=token]').focus()").await;
    page.type_text("guess").await;
    page.press("Enter").await;
    page.wait_text("Invalid token").await;
    drop(up);
}
