//! Volumes of functions: persistent data and mounted configuration.

use crate::TIMEOUT;
use std::io::Write as _;
use steersman::Cluster;
use steersman::domain::Pod;
use steersman::functions::Context;

const DIARY: &str = r#"
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: diary}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: diary}
data: {greeting: dear}
---
apiVersion: v1
kind: Pod
metadata: {name: diary}
spec:
  containers: [{name: main, image: diary}]
  volumes:
  - {name: pages, persistentVolumeClaim: {claimName: diary}}
  - {name: settings, configMap: {name: diary}}
  - {name: scratch, emptyDir: {}}
"#;

/// Appends its input to a file and returns the whole file.
async fn diary(mut ctx: Context, (): ()) -> Result<(), String> {
    let pages = ctx.directory("pages").ok_or("no pages")?.join("log");
    let greeting = ctx.file("settings", "greeting").ok_or("no greeting")?;
    let scratch = ctx.directory("scratch").ok_or("no scratch")?.join("began");
    if scratch.exists() {
        return Err("the scratch of another pod".into());
    }
    std::fs::write(scratch, "").map_err(|error| error.to_string())?;
    ctx.answer_each(|line: String| {
        let pages = pages.clone();
        let greeting = String::from_utf8_lossy(&greeting).into_owned();
        async move {
            let mut file = std::fs::File::options().create(true).append(true).open(&pages)?;
            writeln!(file, "{greeting} {line}")?;
            std::fs::read_to_string(&pages)
        }
    })
    .await;
    Ok(())
}

#[tokio::test]
async fn a_function_reads_the_data_of_its_predecessor() {
    let directory = tempfile::tempdir().expect("a directory");
    let cluster = Cluster::builder().data_dir(directory.path()).shim(crate::shim()).start().await.expect("starts");
    cluster.functions().register("diary", diary).expect("free");
    for expected in ["dear day\n", "dear day\ndear day\n"] {
        cluster.apply(DIARY).await.expect("applied");
        let address = cluster.reach("pod/diary", "default").expect("a name");
        address.ready(TIMEOUT).await.expect("in time");
        assert_eq!(address.ask::<String>("day").await.as_deref(), Ok(expected));
        cluster.delete::<Pod>("default", "diary").await.expect("deleted");
        cluster.wait_for(("default", "diary"), TIMEOUT, |pod: Option<&Pod>| pod.is_none()).await.expect("in time");
    }
    cluster.stop().await;
}

/// Records its start in its `emptyDir`, and answers with all starts so far.
async fn starts(mut ctx: Context, (): ()) -> Result<(), String> {
    let file = ctx.directory("scratch").ok_or("no scratch")?.join("starts");
    let starts = std::fs::read_to_string(&file).unwrap_or_default() + "x";
    std::fs::write(file, &starts).map_err(|error| error.to_string())?;
    ctx.answer_each(|(): ()| std::future::ready(Ok::<_, String>(starts.clone()))).await;
    Ok(())
}

#[tokio::test]
async fn a_function_keeps_its_empty_dir_when_the_host_program_restarts() {
    let directory = tempfile::tempdir().expect("a directory");
    for expected in ["x", "xx"] {
        let builder = Cluster::builder().data_dir(directory.path()).shim(crate::shim());
        let cluster = builder.start().await.expect("starts");
        cluster.functions().register("diary", starts).expect("free");
        cluster.apply(DIARY).await.expect("applied");
        let address = cluster.reach("pod/diary", "default").expect("a name");
        address.ready(TIMEOUT).await.expect("in time");
        assert_eq!(address.ask::<String>(()).await.as_deref(), Ok(expected));
        cluster.stop().await;
    }
}
