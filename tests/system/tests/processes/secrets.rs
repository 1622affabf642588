//! Secrets on disk and in a database are unreadable without the keys.

use super::TIMEOUT;
use std::path::PathBuf;
use std::sync::Arc;
use steersman_domain::ports::{ListQuery, Scope, Store as _, Txn};
use steersman_domain::{ConfigMap, Kind, ObjectMeta, Resource as _, Secret, Time};
use steersman_store::{KeyError, KeyRing, SqlError, SqlStore};
use steersman_tests::postgres::Postgres;
use steersman_tests::process::Signal;
use steersman_tests::search::files_containing;
use steersman_tests::steer::{Options, SteerUp, binary};

/// A text that must not be found, in plain text and in base64, and another one that the same search
/// must find.
const CANARY: &str = "a canary in a coal mine";
const ENCODED: &str = "YSBjYW5hcnkgaW4gYSBjb2FsIG1pbmU=";
const SPARROW: &str = "a sparrow that everybody may see";

const OBJECTS: &str = "
apiVersion: v1
kind: Secret
metadata: {name: bird}
stringData: {name: a canary in a coal mine}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: bird}
data: {name: a sparrow that everybody may see}
---
apiVersion: v1
kind: Pod
metadata: {name: sings}
spec:
  containers:
  - name: c
    command: [sh, -c, 'test ${#name} = 23 && exec sleep 98765']
    envFrom: [{secretRef: {name: bird}}]
";

#[test]
fn nothing_of_a_secret_is_in_the_data_directory() {
    let mut up = SteerUp::start();
    let k = up.kubectl();
    k.ok_with(&["apply", "-f", "-"], OBJECTS);
    k.ok(&["wait", "--for=condition=Ready", "pod/sings", "--timeout=30s"]);
    k.ok(&["annotate", "secret", "bird", "colour=yellow"]);
    let data = up.data();
    for _ in 0..2 {
        assert!(!files_containing(data.path(), SPARROW).is_empty());
        for text in [CANARY, ENCODED] {
            assert_eq!(files_containing(data.path(), text), Vec::<PathBuf>::new(), "{text}");
        }
        up.stop(Signal::KILL);
        let args = Options::with(&["--default-runtime", "process"]).args;
        up = SteerUp::start_with(Options { args, data: Some(data.clone()), ..Options::default() });
    }
    let text = up.kubectl().ok(&["get", "secret", "bird", "--output", "jsonpath={.data.name}"]);
    assert_eq!(text, ENCODED);
    up.kubectl().wait_for(TIMEOUT, "pod/sings", "{.status.phase}", "Running");

    up.stop(Signal::INT);
    std::fs::rename(data.path().join("encryption.keys"), data.path().join("away")).expect("they are there");
    let mut again = std::process::Command::new(binary());
    again.arg("up").arg("--data-dir").arg(data.path()).args(["--listen", "127.0.0.1:0"]);
    let refused = again.output().expect("it starts");
    let text = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && text.contains("restore the key file"), "{text}");
    again.arg("--encryption-keys").arg(data.path().join("nowhere"));
    assert!(!again.output().expect("it starts").status.success(), "another place does not help");
}

fn put(object: steersman_domain::Object) -> Txn {
    let meta = object.meta();
    let key = steersman_domain::Key::new(object.kind(), &meta.namespace, &meta.name);
    Txn::create(key, object, Time::from_secs(9))
}

#[tokio::test]
async fn nothing_of_a_secret_is_in_a_database() {
    let postgres = Postgres::start();
    let url = postgres.url("sealed");
    let keys = KeyRing::open(postgres.keys()).expect("readable");
    let store = SqlStore::postgres(&url, keys.clone()).await.expect("new");
    let metadata = ObjectMeta { name: "bird".into(), namespace: "ns".into(), ..ObjectMeta::default() };
    let data = |text: &str| [("name", text.into())].into_iter().collect();
    let secret = Secret { metadata: metadata.clone(), data: data(ENCODED), ..Secret::default() };
    let map = ConfigMap { metadata, data: data(SPARROW), ..ConfigMap::default() };
    let objects = [Secret::into_object(Arc::new(secret)), ConfigMap::into_object(Arc::new(map))];
    for response in store.commit(objects.map(put).into()).await.expect("written") {
        response.expect("they are new");
    }
    store.rotate_keys().await.expect("written");
    store.close().await;
    assert!(!files_containing(&postgres.data(), SPARROW).is_empty());
    assert_eq!(files_containing(&postgres.data(), ENCODED), Vec::<PathBuf>::new());

    let others = KeyRing::open(postgres.keys().with_extension("other")).expect("there are none yet");
    let refused = SqlStore::postgres(&url, others).await.expect_err("it is encrypted with others");
    assert!(matches!(refused, SqlError::Keys(KeyError::Missing { .. })), "{refused}");
    let store = SqlStore::postgres(&url, keys).await.expect("its own");
    let query = ListQuery { scope: Scope::kind(Kind::Secret), ..ListQuery::default() };
    let page = store.list(query).await.expect("readable");
    let text = page.items[0].typed::<Secret>().and_then(|secret| secret.data.get("name"));
    assert_eq!(text.map(|text| text.as_str()), Some(ENCODED));
}
