//! Clients that read and write shared objects, and the responses they receive.

use crate::clients::{NAMESPACE, object};
use crate::plan::Bug;
use crate::register::{ClientOp, OpResult};
use crate::sim::{Server, Sim};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::{Clock as _, Committed, Op, Precondition, Rejected, RequestId, Store, StoreError, Txn};
use steersman_domain::{ConfigMap, Key, Kind, Revision, Time};
use steersman_driver::virtual_time::SeededRng;

/// Time for which the same objects are used. It limits the responses per object, so that the
/// linearizability check stays fast.
const EPOCH: Duration = Duration::from_secs(4);
/// Number of shared objects at a time.
const OBJECTS: usize = 2;
/// Maximum attempts of a write whose response was lost. Its idempotency key prevents duplicate
/// execution.
const MAX_ATTEMPTS: usize = 4;

/// Works until the end of the run.
pub(crate) async fn shared_client(sim: Arc<Sim>, number: u64, rng: SeededRng) {
    let mut written = 0;
    let mut known = BTreeMap::<String, Revision>::new();
    while !sim.is_over() {
        sim.clock.sleep(rng.duration(Duration::from_millis(150))).await;
        let Some(server) = sim.random_server(&rng) else { continue };
        let epoch = sim.clock.monotonic().as_secs() / EPOCH.as_secs();
        let name = format!("shared-{epoch}-{}", rng.below(OBJECTS));
        written += 1;
        // No other client writes this value.
        let value = written * 100 + number;
        let operation = match (rng.below(8), known.get(&name)) {
            (0, _) => ClientOp::Put(value),
            (1 | 2, None) => ClientOp::Create(value),
            (1 | 2, Some(revision)) => ClientOp::Replace(*revision, value),
            (3, Some(revision)) => ClientOp::Remove(*revision),
            _ => ClientOp::Read,
        };
        let call = sim.oracle().record.invoke(&name, operation);
        let mut outcome = attempt(&sim, server, &name, operation, value).await;
        for _ in 1..MAX_ATTEMPTS {
            if matches!((&outcome, operation), (Attempt::Completed(_), _) | (_, ClientOp::Read)) || sim.is_over() {
                break;
            }
            sim.clock.sleep(rng.duration(Duration::from_millis(300))).await;
            if let Some(server) = sim.random_server(&rng) {
                outcome = match (outcome, attempt(&sim, server, &name, operation, value).await) {
                    // The first attempt may still have been applied.
                    (Attempt::Unknown, Attempt::NotApplied) => Attempt::Unknown,
                    (_, outcome) => outcome,
                };
            }
        }
        match outcome {
            Attempt::Completed(response) => {
                sim.oracle().record.complete(&name, call, response);
                match response {
                    OpResult::Found(Some((_, revision))) => drop(known.insert(name, revision)),
                    OpResult::Done(revision) if !matches!(operation, ClientOp::Remove(_)) => {
                        known.insert(name, revision);
                    }
                    _ => {}
                }
            }
            Attempt::NotApplied => sim.oracle().record.fail(&name, call),
            Attempt::Unknown => {}
        }
    }
}

/// Reads an object and records the result.
pub(crate) async fn read_and_record(sim: &Sim, server: Server, name: &str) {
    let number = sim.oracle().record.invoke(name, ClientOp::Read);
    if let Attempt::Completed(response) = attempt(sim, server, name, ClientOp::Read, 0).await {
        sim.oracle().record.complete(name, number, response);
    }
}

/// Outcome of a request.
#[derive(Clone, Copy)]
enum Attempt {
    Completed(OpResult),
    /// The server reports that nothing was changed.
    NotApplied,
    /// The outcome is unknown.
    Unknown,
}

/// Sends a request once.
async fn attempt(sim: &Sim, server: Server, name: &str, operation: ClientOp, request: u64) -> Attempt {
    let id = server.number;
    let bug = sim.bug;
    let key = Key::new(Kind::ConfigMap, NAMESPACE, name);
    let at = sim.clock.now();
    let call = async move {
        match (operation, bug) {
            (ClientOp::Read, Some(Bug::StaleReads)) => read(&server.member, &key).await,
            (ClientOp::Read, _) => {
                server.member.fresh().await?;
                read(&server.member, &key).await
            }
            _ => write(&server.member, key, operation, request, at).await,
        }
    };
    let response = sim.call(&server.tasks, call).await;
    sim.trace.record(format_args!("{operation:?} of {name} at {id}: {response:?}"));
    match response {
        Some(Ok(response)) => Attempt::Completed(response),
        Some(Err(StoreError::Unavailable(_))) => Attempt::NotApplied,
        Some(Err(_)) | None => Attempt::Unknown,
    }
}

async fn read(store: &dyn Store, key: &Key) -> Result<OpResult, StoreError> {
    let found = store.get(key, None).await?;
    Ok(OpResult::Found(found.map(|stored| {
        let value = stored.typed::<ConfigMap>().and_then(|map| map.data.get("value")?.parse().ok());
        (value.unwrap_or_default(), stored.revision)
    })))
}

async fn write(
    store: &dyn Store,
    key: Key,
    operation: ClientOp,
    request: u64,
    at: Time,
) -> Result<OpResult, StoreError> {
    let (precondition, op) = match operation {
        ClientOp::Read => return read(store, &key).await,
        ClientOp::Put(value) => (None, object(&key.name, Some(value))),
        ClientOp::Create(value) => (Some(Precondition::Absent(key.clone())), object(&key.name, Some(value))),
        ClientOp::Replace(revision, value) => {
            (Some(Precondition::Revision(key.clone(), revision)), object(&key.name, Some(value)))
        }
        ClientOp::Remove(revision) => (Some(Precondition::Revision(key.clone(), revision)), Op::Delete(key)),
    };
    let once = Precondition::Once(RequestId::new(request));
    let preconditions = precondition.into_iter().chain([once]).collect();
    let txn = Txn { preconditions, ops: vec![op], at, by: Default::default() };
    let result = store.commit(vec![txn]).await?.pop();
    result.map(to_response).ok_or_else(|| StoreError::Unavailable("no response".into()))
}

fn to_response(result: Result<Committed, Rejected>) -> OpResult {
    match result {
        Ok(done) => OpResult::Done(done.revision()),
        Err(Rejected::Done { revision, .. }) => OpResult::Done(revision),
        Err(Rejected::Exists(_)) => OpResult::Exists,
        Err(Rejected::NotFound(_)) => OpResult::Missing,
        Err(Rejected::Conflict { found, .. }) => OpResult::Conflict(found),
        // The request had no term, so no valid order explains this response.
        Err(Rejected::Term { .. }) => OpResult::Conflict(Revision(0)),
    }
}
