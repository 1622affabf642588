//! Keeps the settings of a server in line with those of its cluster, by the rules of
//! `steersman_application::cluster_settings`.
//!
//! Every server runs this, not only the leader. So a new leader has its settings before the election, and a server that
//! could not act on one says so long before it has to.

use async_trait::async_trait;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client, DeleteOptions, Part, Write, WriteOptions, only};
use steersman_application::cluster_settings::{
    Declaration, Declarations, Lack, Record, Setting, Usage, Usages, record_selection, secret_selection,
};
use steersman_domain::ports::{Clock, Consensus, Task};
use steersman_domain::{Backoff, ConfigMap, Resource, Revision, Secret, Stored, Str};
use tokio::sync::{Notify, watch};

/// Interval between two looks at the members and at the files of credentials, whose changes no watch shows.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// The pauses after failed reads and writes. The first is short, since servers that start together often conflict.
const RETRY: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(10));
/// The number of failures in a row that is worth a warning.
const WARN_AFTER: u32 = 8;
/// The pauses between the checks of a server that lacks something. The longest is the delay until a remedy shows.
const RECHECK: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));
/// The pause after a check that has passed. A check may cost requests to a bucket.
const CHECK_INTERVAL: Duration = Duration::from_secs(3600);
/// Maximum number of characters in the cause of a lack, which may quote the output of a program.
const MAX_CAUSE: usize = 600;

/// One setting, as the adapters of this server have it.
#[async_trait]
pub trait LocalSetting: Send + Sync {
    /// Returns which one it is.
    fn setting(&self) -> Setting;

    /// Returns the description of the server's own flags, without credentials; `None` if it has no such flags.
    fn summary(&self) -> Option<String>;

    /// Returns the value of those flags with their credentials; `None` if a file cannot be read now.
    fn share(&self) -> Option<String>;

    /// Puts the value of another server into effect, or with `None` turns the setting off. It is called repeatedly, but
    /// only on a server without flags of its own.
    fn adopt(&self, value: Option<&str>) -> Result<(), Lack>;

    /// Tests whether this server could act on the value that is in effect.
    async fn check(&self) -> Result<(), Lack>;

    /// Returns the problem that this server keeps running into while it acts on the setting.
    fn failure(&self) -> Option<Lack> {
        None
    }
}

/// The state of one setting.
struct Entry {
    local: Box<dyn LocalSetting>,
    /// The value to check. A single server has none, since it leads and so reports its failures as they happen.
    checked: watch::Sender<Option<String>>,
    lack: Mutex<Option<Lack>>,
}

impl Entry {
    fn new(local: Box<dyn LocalSetting>) -> Self {
        Entry { local, checked: watch::Sender::new(None), lack: Mutex::new(None) }
    }

    fn problem(&self) -> Option<Lack> {
        self.lack.lock().clone().or_else(|| self.local.failure())
    }

    fn set_checked(&self, value: Option<String>) {
        if *self.checked.borrow() != value {
            *self.lack.lock() = None;
            self.checked.send_replace(value);
        }
    }

    /// Brings the declarations and the server into line with each other. Returns the setting that is then in effect.
    fn settle(&self, server: &Str, members: &BTreeSet<Str>, declarations: &mut Declarations) -> Option<Usage> {
        let Some(summary) = self.local.summary() else {
            declarations.withdraw(server);
            let latest = declarations.latest();
            let failure = self.local.adopt(latest.map(|latest| latest.value.as_str())).err();
            self.set_checked(latest.map(|latest| latest.value.clone()));
            let lack = failure.or_else(|| self.problem());
            return latest.map(|latest| Usage { from: latest.server.clone(), summary: latest.summary.clone(), lack });
        };
        // The credentials of a server that has always been alone stay out of the store.
        if members.len() > 1 || declarations.latest().is_some() {
            let value = self.local.share();
            self.set_checked(Some(value.clone().unwrap_or_default()));
            // While a file is unreadable, the other servers keep its last content.
            if let Some(value) = value {
                declarations.declare(Declaration { server: server.clone(), summary: summary.clone(), value }, members);
            }
        } else {
            self.set_checked(None);
        }
        Some(Usage { from: server.clone(), summary, lack: self.problem() })
    }
}

/// The outcome of one synchronization.
struct Synced {
    /// The revision from which later changes count.
    revision: Revision,
    /// False in a cluster without settings, which needs no polls.
    has_settings: bool,
}

/// The settings of one server.
pub struct ClusterSettings {
    server: Str,
    client: Arc<dyn Client>,
    consensus: Arc<dyn Consensus>,
    clock: Arc<dyn Clock>,
    entries: Vec<Entry>,
    /// Signals the new result of a check.
    has_result: Notify,
}

impl std::fmt::Debug for ClusterSettings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClusterSettings").field("server", &self.server).finish_non_exhaustive()
    }
}

impl ClusterSettings {
    /// Returns the settings of the server with a name.
    pub fn new(
        server: Str,
        client: Arc<dyn Client>,
        consensus: Arc<dyn Consensus>,
        clock: Arc<dyn Clock>,
        settings: Vec<Box<dyn LocalSetting>>,
    ) -> Self {
        let entries = settings.into_iter().map(Entry::new).collect();
        ClusterSettings { server, client, consensus, clock, entries, has_result: Notify::new() }
    }

    /// Returns the task that synchronizes once, before the server starts to act. [`Self::follow`] repeats what fails here.
    pub fn prepare(self: Arc<Self>) -> Task {
        Box::pin(async move {
            if let Err(error) = self.sync().await {
                tracing::debug!(%error, "the cluster settings will be synchronized later");
            }
        })
    }

    /// Returns the loop that follows the other servers.
    pub fn follow(self: Arc<Self>) -> Task {
        Box::pin(async move {
            let mut failures = 0_u32;
            loop {
                let Err(error) = self.sync_on_changes(&mut failures).await;
                if failures == WARN_AFTER {
                    tracing::warn!(%error, "failed to synchronize the cluster settings, retrying");
                }
                self.clock.sleep(RETRY.delay(failures)).await;
                failures = failures.saturating_add(1);
            }
        })
    }

    /// Returns the loop that checks one setting. A check may take minutes, so each setting has a loop of its own.
    pub fn check(self: Arc<Self>, setting: Setting) -> Task {
        Box::pin(async move {
            let Some(entry) = self.entries.iter().find(|entry| entry.local.setting() == setting) else { return };
            let mut checked = entry.checked.subscribe();
            loop {
                let has_value = checked.borrow_and_update().is_some();
                tokio::select! {
                    biased;
                    _ = checked.changed() => {}
                    never = self.check_repeatedly(entry), if has_value => match never {},
                }
            }
        })
    }

    async fn check_repeatedly(&self, entry: &Entry) -> Infallible {
        let mut failures = 0_u32;
        loop {
            let lack = entry.local.check().await.err();
            let lack = lack.map(|lack| Lack { cause: lack.cause.chars().take(MAX_CAUSE).collect(), ..lack });
            let pause = if lack.is_some() { RECHECK.delay(failures) } else { CHECK_INTERVAL };
            if let Some(Lack { cause, remedy }) = &lack
                && failures == 0
            {
                let name = entry.local.setting().name();
                tracing::warn!("this server cannot use the setting for {name}: {cause}. {remedy}");
            }
            failures = if lack.is_some() { failures.saturating_add(1) } else { 0 };
            *entry.lack.lock() = lack;
            self.has_result.notify_one();
            self.clock.sleep(pause).await;
        }
    }

    async fn sync_on_changes(&self, failures: &mut u32) -> Result<Infallible, ApiError> {
        let mut synced = self.sync().await?;
        let mut secrets = self.client.watch(&secret_selection(), synced.revision).await?;
        // A server that joins adds itself to the record, which tells a single server to declare its flags.
        let mut record = self.client.watch(&record_selection(), synced.revision).await?;
        loop {
            *failures = 0;
            tokio::select! {
                biased;
                changes = secrets.next() => drop(changes?),
                changes = record.next() => drop(changes?),
                () = self.has_result.notified() => {}
                () = async { self.clock.sleep(POLL_INTERVAL).await }, if synced.has_settings => {}
            }
            synced = self.sync().await?;
        }
    }

    async fn sync(&self) -> Result<Synced, ApiError> {
        let secrets = self.client.list(&secret_selection()).await?;
        let stored_record = self.client.list(&record_selection()).await?.items.pop();
        let has_settings = !secrets.items.is_empty()
            || stored_record.is_some()
            || self.entries.iter().any(|entry| entry.local.summary().is_some());
        // The members are read after the objects, so that they include every server that has written those.
        let members = if has_settings { self.consensus.members().await } else { Vec::new() };
        let members: BTreeSet<Str> = members.into_iter().map(|member| member.name).collect();

        let mut record = typed::<ConfigMap>(stored_record.as_deref()).map(Record::of).unwrap_or_default();
        let mut usages = Usages::new();
        let mut writes = Vec::new();
        for entry in &self.entries {
            let setting = entry.local.setting();
            let key = setting.secret_key();
            let stored = secrets.items.iter().find(|stored| stored.key == key).map(Arc::as_ref);
            let mut declarations = typed::<Secret>(stored).map(Declarations::of).unwrap_or_default();
            if let Some(usage) = entry.settle(&self.server, &members, &mut declarations) {
                usages.insert(setting.name().to_owned(), usage);
            }
            record.forget_withdrawn(setting, &declarations);
            let is_needed = declarations.latest().is_some();
            writes.extend(plan(stored, is_needed, |secret| declarations.write_to(setting, secret)));
        }
        record.report(&self.server, usages, &members);
        writes.extend(plan(stored_record.as_deref(), !record.is_empty(), |map| record.write_to(map)));

        // The members would remove the entries of a server that they do not know, and it would add them again.
        if members.len() <= 1 || members.contains(&self.server) {
            let options = WriteOptions { field_manager: "settings".into(), ..WriteOptions::default() };
            // The record must not name a declaration that has failed, so the writes follow each other.
            for write in writes {
                only(self.client.write(vec![write], &options).await)?;
            }
        }
        Ok(Synced { revision: secrets.revision, has_settings })
    }
}

fn typed<T: Resource>(stored: Option<&Stored>) -> Option<&T> {
    stored?.typed::<T>().map(Arc::as_ref)
}

/// Returns the write that creates, changes or deletes an object. It fails if another server has written meanwhile.
fn plan<T: Resource>(stored: Option<&Stored>, is_needed: bool, edit: impl FnOnce(&mut T)) -> Option<Write> {
    if !is_needed {
        let stored = stored?;
        let options = DeleteOptions { resource_version: Some(stored.revision), ..DeleteOptions::default() };
        return (!stored.object.meta().is_deleting()).then(|| Write::Delete(stored.key.clone(), options));
    }
    let old = typed::<T>(stored);
    let mut new = old.cloned().unwrap_or_default();
    edit(&mut new);
    match old {
        Some(old) if *old == new => None,
        Some(_) => Some(Write::Update(T::into_object(Arc::new(new)), Part::Main)),
        None => Some(Write::Create(T::into_object(Arc::new(new)))),
    }
}
