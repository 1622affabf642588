//! A service that submits and runs background jobs: `job_host DIR NAME STORE ADDRESS [URL TOKEN]`.
//!
//! `cargo xtask suite released` builds this file against both the current release and this tree, so it uses only the
//! documented API. It appends what happens to `DIR/ledger`, and shuts down when its standard input closes. A line on
//! standard input makes it check the result of every job that any host has submitted so far.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use steersman::Cluster;
use steersman::http::JoinToken;
use steersman::jobs::JobType;
use tokio::sync::mpsc;

type Error = Box<dyn std::error::Error + Send + Sync>;

const ECHO: JobType<String, String> = JobType::new("echo").concurrency(2);
const JOB_DURATION: Duration = Duration::from_millis(100);
const SUBMIT_INTERVAL: Duration = Duration::from_millis(500);

/// The number of jobs that a host submits right before it shuts down, so that it leaves a backlog behind.
const BACKLOG: usize = 20;

fn record(ledger: &Path, line: &str) {
    let mut file = std::fs::File::options().append(true).create(true).open(ledger).expect("the ledger opens");
    file.write_all(format!("{line}\n").as_bytes()).expect("the ledger is writable");
}

/// Submits a job with unique text. This can fail while the servers elect a leader.
async fn submit(cluster: &Cluster, ledger: &Path, number: usize) {
    let text = format!("{}-{number}", std::process::id());
    if let Ok(job) = cluster.jobs(ECHO).submit(text.clone()).await {
        record(ledger, &format!("accepted {text} {}", job.id()));
    }
}

async fn check_results(cluster: &Cluster, ledger: &Path) -> Result<(), Error> {
    for line in std::fs::read_to_string(ledger)?.lines() {
        if let ["accepted", text, id] = Vec::from_iter(line.split(' '))[..] {
            let job = cluster.jobs(ECHO).get(id).await?.ok_or_else(|| format!("the job {id} is lost"))?;
            assert_eq!(job.result().await?, text);
            record(ledger, &format!("checked {text}"));
        }
    }
    record(ledger, "all checked");
    Ok(())
}

async fn start(arguments: &[String]) -> Result<(Cluster, PathBuf), Error> {
    let [dir, name, store, address, join @ ..] = arguments else { return Err("too few arguments".into()) };
    let dir = Path::new(dir);
    let mut builder = Cluster::builder().server_name(name).node_name(name).storage(store.parse()?);
    builder = builder.data_dir(dir.join(name)).listen(address.parse()?);
    if store.starts_with("postgres") {
        builder = builder.encryption_keys(dir.join("encryption.keys"));
    }
    if let [url, token] = join {
        builder = builder.join(url, JoinToken::parse(token)?);
    }
    let cluster = builder.start().await?;
    let ledger = dir.join("ledger");
    cluster.functions().register_job(ECHO, {
        let ledger = ledger.clone();
        let name = name.clone();
        async move |_job, text| {
            tokio::time::sleep(JOB_DURATION).await;
            record(&ledger, &format!("ran {text} {name}"));
            Ok(text)
        }
    })?;
    Ok((cluster, ledger))
}

async fn serve() -> Result<(), Error> {
    let (cluster, ledger) = start(&Vec::from_iter(std::env::args().skip(1))).await?;
    let (sender, mut requests) = mpsc::channel(1);
    std::thread::spawn(move || std::io::stdin().lines().try_for_each(|_line| sender.blocking_send(())));
    let mut numbers = 0..;
    for number in &mut numbers {
        submit(&cluster, &ledger, number).await;
        match tokio::time::timeout(SUBMIT_INTERVAL, requests.recv()).await {
            Ok(Some(())) => check_results(&cluster, &ledger).await?,
            Ok(None) => break,
            Err(_elapsed) => {}
        }
    }
    for number in numbers.take(BACKLOG) {
        submit(&cluster, &ledger, number).await;
    }
    cluster.shutdown(Duration::from_secs(10)).await;
    Ok(())
}

fn main() -> Result<(), Error> {
    steersman::init();
    tokio::runtime::Runtime::new()?.block_on(serve())
}
