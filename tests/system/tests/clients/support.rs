//! Generates the table of clients in `docs/support.md` from the versions that the tests use.

use steersman_tests::support_page::check_table;
use steersman_tests::tree::root;

/// A client, the file that pins its version, the text before that version, and the file of its test.
const CLIENTS: [[&str; 4]; 8] = [
    ["Helm", "tests/xtask/src/clients.rs", "kubernetes-helm=", "tests/system/tests/clients/helm.rs"],
    ["Kustomize", "tests/xtask/src/clients.rs", "kustomize=", "tests/system/tests/clients/kustomize.rs"],
    ["kube-rs", "Cargo.lock", "name = \"kube\"\nversion = \"", "tests/system/tests/embedding/operator.rs"],
    ["kopf", "~python/requirements.txt", "\nkopf==", "tests/system/tests/clients/operators.rs"],
    ["Python client", "~python/requirements.txt", "\nkubernetes==", "tests/system/tests/clients/operators.rs"],
    ["`@kubernetes/client-node`", "~node/package.json", "client-node\": \"", "tests/system/tests/clients/operators.rs"],
    ["controller-runtime", "~go/go.mod", "controller-runtime v", "tests/xtask/src/clients.rs"],
    ["fabric8, kube-api-test", "~java/pom.xml", "<fabric8.version>", "tests/xtask/src/clients.rs"],
];

#[test]
fn the_support_page_lists_the_tested_clients() {
    let mut table = String::from("| Client | Version | Test |\n|---|---|---|\n");
    for [client, pin, prefix, test] in CLIENTS {
        let pins = std::fs::read_to_string(root().join(pin.replace('~', "docs/examples/operators/"))).expect(pin);
        let (_, rest) = pins.split_once(prefix).unwrap_or_else(|| panic!("{pin} has no {prefix:?}"));
        let version: String = rest.chars().take_while(|c| c.is_ascii_digit() || *c == '.').collect();
        table.push_str(&format!("| {client} | {version} | [`{test}`](../{test}) |\n"));
    }
    check_table("clients", &table);
}
