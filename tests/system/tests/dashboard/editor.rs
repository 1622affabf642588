//! The YAML editor, in the cluster of [`every_kind`](super::every_kind).

use super::browser::Page;
use super::every_kind::SERIAL;
use super::interaction::check_appearance;
use serde_json::json;
use steersman_tests::kubectl::Kubectl;

const WIDGET: &str = "#/object/Widget.example.com/default/gadget";

/// Selects a text in the editor and types over it.
async fn replace(page: &mut Page, old: &str, new: &str) {
    let select = format!(
        "(() => {{ const input = document.querySelector('steer-yaml textarea'), old = {}, at = input.value.indexOf(old); \
         input.focus(); input.setSelectionRange(at, at + old.length); \
         return at >= 0 && !input.readOnly && document.activeElement === input; }})()",
        json!(old)
    );
    page.until(&select).await;
    page.type_text(new).await;
}

async fn review(page: &mut Page, answer: &str) {
    page.click("Review changes").await;
    page.wait_text(answer).await;
}

pub(crate) async fn check_edits(page: &mut Page, k: &Kubectl) {
    // The server reads back what it writes, and markup stays text.
    page.navigate("#/object/ConfigMap/default/settings").await;
    page.wait_text("markup: <img src=x onerror=alert(1)>").await;
    assert!(!page.contains("<img src=\"x\"").await && !page.contains("managedFields").await);
    page.click("Edit").await;
    review(page, "No changes to save").await;
    page.click("Discard").await;

    page.navigate(WIDGET).await;
    page.wait_text("colour: red").await;
    page.click("Edit").await;
    replace(page, "size: 1", "size: [1").await;
    review(page, "not valid YAML").await;
    replace(page, "size: [1", "sise: 1").await;
    review(page, "unknown field \"spec.sise\"").await;
    replace(page, "sise: 1", "size: 11").await;
    review(page, "should be less than or equal to 10").await;
    replace(page, "size: 11", "size: 2").await;

    // The edit survives a visit to another page, and the review writes nothing.
    page.navigate("#/services").await;
    page.wait_text("Pods ready").await;
    page.navigate(WIDGET).await;
    review(page, "-   size: 1\n+   size: 2").await;
    check_appearance(page, "editor").await;
    let spec = || k.json(&["get", "widgets.example.com/gadget"])["spec"].take();
    assert_eq!(spec()["size"], 1);

    // Another client writes first. Both changes end up in the object.
    k.ok(&["patch", "widgets.example.com/gadget", "--type=merge", r#"--patch={"spec":{"colour":"blue"}}"#]);
    page.click("Save").await;
    page.wait_text("Conflict: the object has changed on the server").await;
    assert_eq!(spec()["size"], 1);
    page.click("Merge with the current version").await;
    page.click("Save").await;
    page.wait_text("Saved").await;
    assert_eq!(spec(), json!({"colour": "blue", "size": 2, "serial": SERIAL}));
}

pub(crate) async fn check_secrets(page: &mut Page, k: &Kubectl) {
    let has_value = async |page: &mut Page| page.contains("hunter2").await || page.contains("aHVudGVyMg").await;
    page.navigate("#/object/Secret/default/database").await;
    page.wait_text("password: (hidden)").await;
    page.wait_text("last-applied-configuration: (hidden)").await;
    assert!(!has_value(page).await);
    page.click("Show values").await;
    page.wait_text("password\nhunter2").await;
    check_appearance(page, "secret").await;
    page.click("Hide values").await;
    page.wait_text("password: (hidden)").await;
    assert!(!has_value(page).await);

    page.click("Show values and edit").await;
    replace(page, "type: Opaque", "type: Opaque\nstringData: {user: ann}").await;
    review(page, "+   user: YW5u").await;
    page.click("Save").await;
    page.wait_text("user: (hidden)").await;
    assert!(!has_value(page).await);
    assert_eq!(k.json(&["get", "secret/database"])["data"], json!({"password": "aHVudGVyMg==", "user": "YW5u"}));
}

/// Merges texts in which each letter stands for a line.
pub(crate) async fn check_merges(page: &mut Page) {
    for (mine, theirs, merged, collides) in [
        ("aXcd", "abYd", "aXYd", false),
        ("Xabcd", "abc", "Xabc", false),
        ("abXcd", "abXcd", "abXcd", false),
        ("ad", "abcdY", "adY", false),
        ("aXcd", "aYZd", "aXZd", true),
        ("ad", "abYcd", "ad", true),
    ] {
        let texts = json!(["abcd", mine, theirs]);
        let merge = format!(
            "import('/js/diff.js').then(({{merge}}) => merge(...{texts}.map(text => [...text].join('\\n'))))\
             .then(({{text, collides}}) => [text.replaceAll('\\n', ''), collides])"
        );
        assert_eq!(page.eval(&merge).await, json!([merged, collides]), "{texts}");
    }
}
