//! Follows the orders in the routing table, and decides when each gets an attempt.

use super::attempt::{Attempt, Context};
use super::error::Error;
use super::network::Network;
use super::periods::{HOUR, SETTLE};
use super::record::{DesiredCertificate, Record};
use super::secrets::{Secrets, record_key};
use super::{AcmeSettings, events};
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client};
use steersman_application::gateway::{Entry, Order, Source, all_entries};
use steersman_application::wall_clock::{CHECK_INTERVAL, Jump, JumpDetector};
use steersman_domain::ports::{Change, Clock};
use steersman_domain::{Key, Kind, Secret, Stored, Str, Time};

/// The orders of one object.
struct Request {
    source: Source,
    created: i64,
    orders: Vec<Order>,
    /// The time by which the hosts know of the orders.
    settled: Time,
}

impl Request {
    /// Returns the orders in the Secret of an entry, if it has any.
    fn of(stored: &Stored, now: Time) -> Option<(Key, Request)> {
        let Entry { source, created, orders, .. } = Entry::decode(stored.typed::<Secret>()?).ok()?;
        if orders.is_empty() {
            return None;
        }
        Some((stored.key.clone(), Request { source, created, orders, settled: now.after(SETTLE) }))
    }
}

/// The names that all objects want in one Secret.
struct Demand<'a> {
    names: BTreeSet<Str>,
    first: &'a Request,
}

/// The next attempt for a Secret.
struct Task {
    secret: Key,
    wanted: DesiredCertificate,
    due: Time,
}

fn demands(requests: &BTreeMap<Key, Request>) -> BTreeMap<Key, Demand<'_>> {
    let mut demands = BTreeMap::new();
    for request in requests.values() {
        for order in &request.orders {
            let secret = Key::new(Kind::Secret, &request.source.namespace, &order.secret);
            let demand = demands.entry(secret).or_insert(Demand { names: BTreeSet::new(), first: request });
            demand.names.extend(order.hosts.iter().cloned());
        }
    }
    demands
}

/// Waits for a duration, or until the wall clock jumps.
async fn sleep_until_jump(clock: &dyn Clock, duration: Duration) {
    let mut jumps = JumpDetector::new(clock);
    let end = clock.monotonic() + duration;
    loop {
        clock.sleep(end.saturating_sub(clock.monotonic()).min(CHECK_INTERVAL)).await;
        if clock.monotonic() >= end || jumps.check(clock).is_some() {
            return;
        }
    }
}

pub(super) struct Issuer {
    context: Context,
    /// The records by the Secrets for their certificates. They are newer than the stored ones if a write has failed.
    pub(super) records: BTreeMap<Key, Record>,
    /// The namespace of the last attempt.
    last_namespace: Str,
}

impl Issuer {
    pub(super) fn new(
        settings: AcmeSettings,
        client: Arc<dyn Client>,
        clock: Arc<dyn Clock>,
        network: Box<dyn Network>,
    ) -> Self {
        let secrets = Secrets { client, directory: settings.directory.as_str().into() };
        let context = Context { settings, secrets, clock, network };
        Issuer { context, records: BTreeMap::new(), last_namespace: Str::default() }
    }

    pub(super) async fn run(mut self) {
        while let Err(error) = self.load().await {
            tracing::debug!(%error, "the ACME client failed to load its state; retrying");
            self.context.clock.sleep(SETTLE).await;
        }
        loop {
            let Err(error) = self.follow().await;
            tracing::debug!(%error, "the ACME client failed to list or watch its orders; retrying");
            self.context.clock.sleep(SETTLE).await;
        }
    }

    /// Continues from the records of the last leader.
    pub(super) async fn load(&mut self) -> Result<(), ApiError> {
        self.records = self.context.secrets.records().await?;
        for record in self.records.values_mut() {
            record.limit_waits(self.context.clock.now());
        }
        Ok(())
    }

    async fn follow(&mut self) -> Result<Infallible, ApiError> {
        let client = self.context.secrets.client.clone();
        let clock = self.context.clock.clone();
        let page = client.list(&all_entries()).await?;
        let mut requests: BTreeMap<Key, Request> =
            page.items.iter().filter_map(|stored| Request::of(stored, clock.now())).collect();
        let mut changes = client.watch(&all_entries(), page.revision).await?;
        drop(page);
        let mut jumps = JumpDetector::new(&*clock);
        loop {
            if let Some(Jump::Back(by)) = jumps.check(&*clock) {
                self.records.values_mut().for_each(|record| record.set_back(by));
                requests.values_mut().for_each(|request| request.settled = request.settled.min(clock.now()));
            }
            let demands = demands(&requests);
            self.delete_obsolete_records(&demands).await;
            let task = self.next_task(demands);
            // Records become obsolete meanwhile.
            let wait = task.as_ref().map_or(HOUR, |task| task.due.since(clock.now()).min(HOUR));
            tokio::select! {
                biased;
                changed = changes.next() => for change in changed? {
                    requests.remove(change.key());
                    if let Change::Put { after, .. } = change {
                        requests.extend(Request::of(&after, clock.now()));
                    }
                },
                () = sleep_until_jump(&*clock, wait) => if let Some(task) = task && task.due <= clock.now() {
                    Box::pin(self.attempt(&task.secret, &task.wanted)).await;
                },
            }
        }
    }

    /// Returns the task that is due first. If several are due, the namespaces take turns, so that one with many orders
    /// does not keep the others waiting.
    fn next_task(&self, demands: BTreeMap<Key, Demand<'_>>) -> Option<Task> {
        let now = self.context.clock.now();
        let mut tasks = Vec::new();
        for (secret, Demand { names, first }) in demands {
            let wanted = DesiredCertificate::new(&names, first.source.clone(), first.created);
            let due = self.records.get(&secret).map_or(first.settled, |record| record.due(&wanted).max(first.settled));
            tasks.push(Task { secret, wanted, due });
        }
        tasks.into_iter().min_by_key(|task| {
            let namespace = task.secret.namespace.clone();
            (task.due.max(now), namespace <= self.last_namespace, namespace, task.due)
        })
    }

    async fn delete_obsolete_records(&mut self, demands: &BTreeMap<Key, Demand<'_>>) {
        let now = self.context.clock.now();
        let obsolete: Vec<(Key, Record)> =
            self.records.extract_if(.., |key, record| !demands.contains_key(key) && record.is_obsolete(now)).collect();
        for (secret, mut record) in obsolete {
            self.context.remove_txt_records(&mut record).await;
            if let Err(error) = self.context.secrets.delete(&record_key(&secret)).await {
                tracing::warn!(%error, %secret, "cannot delete the state of an ACME order");
            }
        }
    }

    /// Makes an attempt for a Secret, unless it waits for a name that still has no address.
    pub(super) async fn attempt(&mut self, secret: &Key, wanted: &DesiredCertificate) {
        let context = &self.context;
        self.last_namespace = secret.namespace.clone();
        if let Some(record) = self.records.get_mut(secret)
            && let Some(name) = record.awaited_name(wanted, context.clock.now())
        {
            let has_address = context.network.has_address(&name).await;
            record.note_lookup(has_address, context.clock.now());
            if !has_address {
                return;
            }
        }

        let mut record = self.records.remove(secret).unwrap_or_else(|| Record::new(secret));
        record.begin(wanted, context.clock.now());
        let attempt = Attempt { context, record: &mut record, others: &self.records, names: &wanted.names };
        let error = attempt.run().await.err();
        record.finish(error.as_ref(), context.clock.now());
        // The next leader finds such a wait again in the other records. So an object that names thousands of Secrets
        // gets no more stored records than orders.
        let waits_for_others = matches!(error, Some(Error::Limit { .. })) && record.charges.is_empty();
        if !waits_for_others && let Err(error) = context.secrets.save(&record).await {
            tracing::warn!(%error, %secret, "cannot store the state of an ACME order");
        }
        let client = context.secrets.client.as_ref();
        if let Err(error) = events::report(client, wanted, &record, error.as_ref(), context.clock.now()).await {
            tracing::warn!(%error, %secret, "cannot record the result of an ACME order");
        }
        self.records.insert(secret.clone(), record);
    }
}
