//! The job stores that keep their jobs in memory. PostgreSQL has its own, in `sql/postgres/jobs`.

mod memory;
mod objects;
mod table;

pub use memory::MemoryJobs;
pub use objects::ObjectJobs;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MemoryStore;
    use std::sync::Arc;
    use steersman_domain::Time;
    use steersman_domain::ports::Clock;
    use steersman_domain::testing::{ManualClock, jobs};

    fn clock() -> Arc<dyn Clock> {
        let clock = ManualClock::default();
        clock.advance(Time::from_secs(1_800_000_000).since(clock.now()));
        Arc::new(clock)
    }

    #[tokio::test]
    async fn jobs_in_memory_conform() {
        jobs::conformance(&MemoryJobs::new(clock())).await;
    }

    #[tokio::test]
    async fn jobs_in_objects_conform() {
        let store = Arc::new(MemoryStore::new());
        let first = ObjectJobs::new(store.clone(), clock());
        jobs::conformance(&first).await;
        jobs::shared_conformance(&first, &ObjectJobs::new(store, clock())).await;
    }
}
