//! `kubectl apply` and `kubectl diff` with `--server-side`.

use crate::{apply, each, has};

const APPLY: &[&str] = &["apply", "--server-side", "--filename", "-"];
const DIFF: &[&str] = &["diff", "--server-side", "--filename", "-"];

fn config_map(name: &str, data: &str) -> String {
    format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {name}}}\ndata: {{{data}}}\n")
}

#[test]
fn conflicts_are_reported_and_can_be_forced() {
    each("conflicts", |k| {
        let manifest = config_map("a", "mode: one");
        has(&k.ok_with(APPLY, &manifest), "configmap/a serverside-applied");
        assert_eq!(k.ok_with(DIFF, &manifest), "");
        has(&k.run_with(DIFF, &config_map("a", "mode: two"), &[]).stdout, "+  mode: two");
        k.ok(&["patch", "configmap/a", "--patch", r#"{"data":{"mode":"three"}}"#]);
        k.fails_with(APPLY, &manifest, &[r#"conflict with "kubectl-patch" using v1: .data.mode"#, "--force-conflicts"]);
        k.ok_with(&[APPLY, &["--force-conflicts"]].concat(), &manifest);
        assert_eq!(k.json(&["get", "configmap/a"])["data"]["mode"], "one");
    });
}

#[test]
fn objects_move_between_client_side_and_server_side_apply() {
    each("moving", |k| {
        for name in ["tracked", "untracked"] {
            let data = || k.json(&["get", "configmap", name])["data"].to_string();
            apply(k, &config_map(name, "a: one, b: one"));
            if name == "untracked" {
                // As an earlier release stored it.
                k.ok(&[
                    "patch",
                    "configmap",
                    name,
                    "--type=merge",
                    "--patch",
                    r#"{"metadata":{"managedFields":[{}]}}"#,
                ]);
            }
            k.ok_with(APPLY, &config_map(name, "a: two, c: two"));
            // Since 1.26, kubectl hands the fields of client-side apply over to its new manager.
            let left = if k.minor() >= 26 { "" } else { r#","b":"one""# };
            assert_eq!(data(), format!(r#"{{"a":"two"{left},"c":"two"}}"#));
            apply(k, &config_map(name, "a: three"));
            assert_eq!(data(), format!(r#"{{"a":"three"{left}}}"#));
        }
    });
}

#[test]
fn objects_that_leave_the_manifest_are_pruned() {
    each("prune", |k| {
        // Older versions have no apply sets, and prune only what client-side apply created.
        if k.minor() < 27 {
            return;
        }
        let args = [APPLY, &["--prune", "--applyset=set"]].concat();
        let run = |manifest: &str| k.run_with(&args, manifest, &[("KUBECTL_APPLYSET", "true")]).to_string();
        has(&run(&[config_map("a", ""), config_map("b", "")].join("---\n")), "configmap/b serverside-applied");
        has(&run(&config_map("a", "")), "configmap/b pruned");
    });
}
