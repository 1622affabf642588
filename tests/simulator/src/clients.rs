//! Clients that write their own objects and read the latest revision, each time at a random server.

use crate::plan::Bug;
use crate::sim::{Server, Sim};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::{Clock as _, Op, Store as _, StoreError, Txn};
use steersman_domain::{ConfigMap, ObjectMeta, Resource as _};
use steersman_driver::virtual_time::SeededRng;

/// Namespace of objects that are written directly to the store.
pub(crate) const NAMESPACE: &str = "simulated";

/// Creates an object with an optional value.
pub(crate) fn object(name: &str, value: Option<u64>) -> Op {
    let metadata = ObjectMeta { name: name.into(), namespace: NAMESPACE.into(), ..ObjectMeta::default() };
    let data = value.into_iter().map(|value| ("value", value.to_string().as_str().into())).collect();
    let map = ConfigMap { metadata, data, ..ConfigMap::default() };
    Op::Put(map.key(), ConfigMap::into_object(Arc::new(map)))
}

/// Creates a write to an object that no other client writes.
pub(crate) fn put(name: &str, sim: &Sim) -> Txn {
    // Without a precondition, so that duplicate execution becomes visible.
    Txn { preconditions: Vec::new(), ops: vec![object(name, None)], at: sim.clock.now(), by: Default::default() }
}

/// Works until the end of the run.
pub(crate) async fn client(sim: Arc<Sim>, number: usize, rng: SeededRng) {
    let mut written = 0;
    while !sim.is_over() {
        sim.clock.sleep(rng.duration(Duration::from_millis(100))).await;
        let Some(server) = sim.random_server(&rng) else { continue };
        if rng.below(3) == 0 {
            read(&sim, number, server).await;
            continue;
        }
        written += 1;
        let id = server.number;
        let name = format!("{number}-{written}");
        let txn = put(&name, &sim);
        let floor = sim.oracle().floor();
        let response = sim.call(&server.tasks, async move { server.member.commit(vec![txn]).await }).await;
        match response {
            Some(Ok(results)) => {
                let revision = results.first().and_then(|result| result.as_ref().ok()).map(|done| done.revision());
                sim.trace.record(format_args!("client {number} wrote {name} at {id}: {revision:?}"));
                if let Some(revision) = revision {
                    sim.oracle().record_write(&name, revision, floor);
                }
            }
            Some(Err(error)) => sim.trace.record(format_args!("client {number} wrote {name} at {id}: {error}")),
            None => sim.trace.record(format_args!("client {number} wrote {name} at {id}: no response")),
        }
    }
}

async fn read(sim: &Sim, number: usize, server: Server) {
    let id = server.number;
    let floor = sim.oracle().floor();
    let stale = sim.bug == Some(Bug::StaleReads);
    let request = async move {
        if !stale {
            server.member.fresh().await?;
        }
        Ok::<_, StoreError>(server.member.head().await?.revision)
    };
    let response = sim.call(&server.tasks, request).await;
    sim.trace.record(format_args!("client {number} read at {id}: {response:?}"));
    if let Some(Ok(revision)) = response {
        sim.oracle().record_read(revision, floor);
    }
}
