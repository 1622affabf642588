//! Gives the gateway of this host its entries, and reports its traffic to the autoscalers.

use super::{PathPorts, RETRY_INTERVAL};
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;
use steersman_application::client::{ApiError, Client};
use steersman_application::gateway::{Entry, Options, all_entries};
use steersman_domain::ports::Change;
use steersman_domain::{Secret, Stored, Str};
use steersman_gateway::{Gateway, Published};
use steersman_http::RotatingFile;
use tokio::sync::oneshot;

/// Delay before a server is asked again that shows this node no entries.
const FORBIDDEN_RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// The samples of one report, and their interval.
const SAMPLES: u32 = 5;
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// The lines of the access log that wait for the disk, the size of its file, and the earlier files that are kept.
const MAX_QUEUED_LINES: usize = 16_384;
const MAX_LOG_BYTES: u64 = 100 << 20;
const LOG_BACKUPS: u16 = 5;

/// Opens the access log, with a thread that writes it.
pub(crate) fn access_log(path: &Path) -> std::io::Result<SyncSender<Vec<u8>>> {
    let mut file = RotatingFile::open(path.to_owned(), MAX_LOG_BYTES, LOG_BACKUPS)?;
    let (sender, lines) = sync_channel::<Vec<u8>>(MAX_QUEUED_LINES);
    std::thread::Builder::new().name("access-log".into()).spawn(move || {
        let mut has_failed = false;
        for mut batch in &lines {
            lines.try_iter().take(MAX_QUEUED_LINES).for_each(|line| batch.extend(line));
            let written = file.append(&batch);
            written
                .as_ref()
                .err()
                .filter(|_| !has_failed)
                .inspect(|error| tracing::error!(%error, "cannot write the access log"));
            has_failed = written.is_err();
        }
    })?;
    Ok(sender)
}

fn published(secret: &Secret) -> Result<Published, String> {
    Ok(Published { entry: Entry::decode(secret)?, options: Options::decode(secret)? })
}

fn decode(stored: &Stored) -> (Str, Option<Published>) {
    let name = stored.key.name.clone();
    let entry = stored.typed::<Secret>().map(|secret| published(secret)).transpose();
    let entry = entry.inspect_err(
        |error| tracing::error!(%error, %name, "failed to decode a route, so it is not served: update this node"),
    );
    (name, entry.ok().flatten())
}

async fn list_and_watch(
    gateway: &Gateway,
    client: &dyn Client,
    known: &mut BTreeSet<Str>,
    listed: &mut Option<oneshot::Sender<()>>,
) -> Result<Infallible, ApiError> {
    let page = client.list(&all_entries()).await?;
    let before = std::mem::replace(known, page.items.iter().map(|stored| stored.key.name.clone()).collect());
    let removed = before.difference(known).map(|name| (name.clone(), None));
    gateway.apply(removed.chain(page.items.into_iter().map(|stored| decode(&stored))).collect());
    *listed = None;
    let mut changes = client.watch(&all_entries(), page.revision).await?;
    loop {
        let decoded = changes.next().await?.into_iter().map(|change| match change {
            Change::Put { after, .. } => {
                known.insert(after.key.name.clone());
                decode(&after)
            }
            Change::Delete { last, .. } => {
                known.remove(&last.key.name);
                (last.key.name.clone(), None)
            }
        });
        gateway.apply(decoded.collect());
    }
}

/// Follows the entries until its future is dropped. `listed` is dropped once the table is complete.
pub(crate) async fn follow(gateway: Arc<Gateway>, ports: PathPorts, listed: oneshot::Sender<()>) {
    let mut listed = Some(listed);
    let mut known = BTreeSet::new();
    loop {
        let Err(error) = list_and_watch(&gateway, &*ports.client, &mut known, &mut listed).await;
        // The server refuses a node that does not serve the gateway. The known entries are kept.
        if matches!(error, ApiError::Forbidden { .. }) {
            listed = None;
            ports.clock.sleep(FORBIDDEN_RETRY_INTERVAL).await;
        }
        ports.clock.sleep(RETRY_INTERVAL).await;
    }
}

/// Reports until its future is dropped. Autoscalers add up the series of all nodes.
pub(crate) async fn report(gateway: Arc<Gateway>, ports: PathPorts, node: Str) {
    let mut since = ports.clock.monotonic();
    loop {
        let samples = if gateway.sample() { SAMPLES } else { 1 };
        for _ in 1..samples {
            ports.clock.sleep(SAMPLE_INTERVAL).await;
            gateway.sample();
        }
        ports.clock.sleep(SAMPLE_INTERVAL * (SAMPLES + 1 - samples)).await;
        let now = ports.clock.monotonic();
        let reports = gateway.take_reports(now - std::mem::replace(&mut since, now), samples);
        if !reports.is_empty()
            && let Err(error) =
                ports.client.report(reports.into_iter().map(|it| it.label("node", &node)).collect()).await
        {
            tracing::debug!(%error, "failed to report route traffic");
        }
    }
}
