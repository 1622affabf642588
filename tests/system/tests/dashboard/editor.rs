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
    page.wait_text("password: \"***\"").await;
    page.wait_text("last-applied-configuration: \"***\"").await;
    assert!(!has_value(page).await);
    page.click("Show values").await;
    page.wait_text("password\nhunter2").await;
    check_appearance(page, "secret").await;
    page.click("Hide values").await;
    page.wait_text("password: \"***\"").await;
    assert!(!has_value(page).await);

    page.click("Show values and edit").await;
    replace(page, "type: Opaque", "type: Opaque\nstringData: {user: ann}").await;
    review(page, "+   user: YW5u").await;
    page.click("Save").await;
    page.wait_text("user: \"***\"").await;
    assert!(!has_value(page).await);
    assert_eq!(k.json(&["get", "secret/database"])["data"], json!({"password": "aHVudGVyMg==", "user": "YW5u"}));
}

/// A pasted manifest has no `resourceVersion`, so only the review can tell which version the user has seen.
pub(crate) async fn check_pasted_manifest(page: &mut Page, k: &Kubectl) {
    k.ok(&["create", "configmap", "shared", "--from-literal=a=old", "--from-literal=b=old"]);
    page.navigate("#/object/ConfigMap/default/shared").await;
    page.wait_text("a: old").await;
    page.click("Edit").await;
    replace(page, "a: old", "a: mine").await;
    page.eval("document.querySelector('steer-yaml textarea').select()").await;
    page.type_text("{apiVersion: v1, kind: ConfigMap, metadata: {name: shared}, data: {a: mine, b: old}}").await;
    review(page, "+   a: mine").await;

    let theirs = json!({"a": "theirs", "aa": "theirs", "b": "theirs"});
    k.ok(&["patch", "configmap/shared", "--type=merge", "--patch", &json!({"data": theirs}).to_string()]);
    let data = || k.json(&["get", "configmap/shared"])["data"].take();
    page.click("Save").await;
    page.wait_text("Conflict: the object has changed on the server").await;
    assert_eq!(data(), theirs);

    page.click("Merge with the current version").await;
    page.wait_text("your version was kept: data.a.").await;
    page.click("Save").await;
    page.wait_text("Saved").await;
    assert_eq!(data(), json!({"a": "mine", "aa": "theirs", "b": "theirs"}));
}
