//! Reading, searching and downloading logs, over TLS.

use super::browser::{Browser, Page};
use super::cluster;
use super::interaction::check_appearance;
use serde_json::{Value, json};
use steersman_tests::kubectl::Kubectl;
use steersman_tests::steer::{Options, binary, free_port};

/// The text of each line on the page.
const LINES: &str = "[...document.querySelectorAll('.lines p')].map(line => line.lastChild.textContent)";

fn create_pod(k: &Kubectl, name: &str, mut spec: Value) {
    spec["terminationGracePeriodSeconds"] = 0.into();
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec});
    k.ok_with(&["create", "-f", "-"], &pod.to_string());
}

fn container(name: &str, script: &str) -> Value {
    json!({"name": name, "command": ["sh", "-c", script]})
}

#[tokio::test]
async fn every_line_of_every_run_can_be_found() {
    let port = free_port();
    let (up, link) =
        cluster(Options::with(&["--default-runtime", "process", "--dashboard", &format!("0.0.0.0:{port}")]));
    let k = up.kubectl();
    let dir = tempfile::tempdir().expect("a folder");
    let [crashed, resume] = ["crashed", "resume"].map(|name| dir.path().join(name).display().to_string());
    let crash_once =
        format!("test -e {crashed} && {{ echo recovered; exec sleep 600; }}; touch {crashed}; echo dying; exit 1");
    let spec =
        json!({"initContainers": [container("setup", "echo prepared")], "containers": [container("app", &crash_once)]});
    create_pod(&k, "flaky", spec);
    create_pod(
        &k,
        "long",
        json!({"containers": [container("app", "seq 100; echo NEEDLE; seq 101 1100; exec sleep 600")]}),
    );
    let chatter = format!(
        "until test -e {resume}; do sleep 0.1; done; printf '%0200000d\\n' 0; echo after the long line; \
         until test ! -e {resume}; do sleep 0.1; done; i=0; while :; do seq $i $((i + 99)); i=$((i + 100)); sleep 0.1; done"
    );
    create_pod(&k, "chatty", json!({"containers": [container("app", &chatter)]}));

    let browser = Browser::start();
    let mut page = browser.page(1280, 860).await;
    let (_, sign_in) = link.split_once("/#").expect("a fragment");
    page.open(&format!("https://127.0.0.1:{port}/#{sign_in}")).await;
    page.wait_text("steersman-admin").await;

    check_search_and_paging(&mut page, &k.with_program(binary())).await;
    check_runs(&mut page).await;
    check_following(&mut page, &resume).await;

    // The log outlives the pod, and the page names the user who deleted it rather than the node.
    k.ok(&["delete", "pod", "chatty", "long", "--grace-period=1"]);
    page.navigate("#/pod/default/long").await;
    page.until("/Deleted at .* by steersman-admin/.test(document.querySelector('.head').textContent)").await;
    page.until(&format!("{LINES}.at(-1) === '1100'")).await;
    assert_eq!(page.errors, Vec::<String>::new());
}

async fn check_search_and_paging(page: &mut Page, steer: &Kubectl) {
    page.navigate("#/pod/default/long").await;
    page.until(&format!("{LINES}.at(-1) === '1100' && {LINES}.length === 500")).await;
    for count in [1000, 1101] {
        page.click("Load earlier lines").await;
        page.until(&format!("{LINES}.length === {count}")).await;
    }
    assert_eq!(page.eval(LINES).await, json!(Vec::from_iter(steer.ok(&["logs", "long"]).lines())));

    page.eval(
        "URL.createObjectURL = blob => (window.saved = blob.text(), '#/pod/default/long'); \
        addEventListener('click', event => event.target.download && event.preventDefault(), true)",
    )
    .await;
    page.click("Download").await;
    let saved = page.until("window.saved").await;
    let saved = Vec::from_iter(saved.as_str().expect("text").lines());
    assert!(saved.len() == 1101 && saved[100].starts_with("[pod/long/app] ") && saved[100].ends_with(" NEEDLE"));

    page.fill("steer-logs input", "needle").await;
    page.until(&format!("{LINES}.join() === 'NEEDLE'")).await;
}

async fn check_runs(page: &mut Page) {
    page.navigate("#/pod/default/flaky").await;
    page.until(&format!("{LINES}.join() === 'prepared,dying,recovered'")).await;
    check_appearance(page, "logs").await;
    for (list, option, lines) in
        [("Container", "setup", "prepared"), ("Container", "app", "dying,recovered"), ("Run", "App run 1", "dying")]
    {
        page.choose(list, option).await;
        page.until(&format!("{LINES}.join() === '{lines}'")).await;
    }
}

async fn check_following(page: &mut Page, signal: &str) {
    page.navigate("#/pod/default/chatty").await;
    page.wait_text("No log output.").await;
    std::fs::write(signal, "").expect("written");
    page.until(&format!("{LINES}.length === 2 && {LINES}[0].includes('195,904 more bytes')")).await;
    assert_eq!(page.eval(&format!("{LINES}[1]")).await, "after the long line");

    // At 1,000 lines a second, none is lost or repeated, and the text stays still once the reader scrolls up.
    std::fs::remove_file(signal).expect("removed");
    page.until(&format!("{LINES}[0] > 100")).await;
    assert_eq!(page.eval(&format!("{LINES}.every((line, i, all) => +line === +all[0] + i)")).await, true);
    page.until("(document.querySelector('.lines').scrollTop = 0, document.querySelector('steer-logs').isPaused)").await;
    let shown = page.eval(LINES).await;
    let last = shown[499].as_str().expect("500 lines");
    let request = "api.send('/api/v1/namespaces/default/pods/chatty/log?tailLines=1')";
    page.until(&format!(
        "import('/js/api.js').then(api => {request}).then(it => it.text()).then(it => it > {last} + 200)"
    ))
    .await;
    assert_eq!(page.eval(LINES).await, shown);
    page.click("Follow").await;
    page.until(&format!("{LINES}.at(-1) > {last} + 200")).await;
}
