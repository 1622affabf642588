//! A store and a consensus whose calls are watched. A probe would miss a store that reads but does not write, and would
//! be an unexpected call for a mock.

use super::Supervisor;
use async_trait::async_trait;
use serde_json::Value;
use std::sync::Arc;
use steersman_domain::ports::{
    Committed, Consensus, ConsensusError, ConsensusState, Head, Leadership, ListPage, ListQuery, LogEntry, Member,
    Rejected, Scope, Store, StoreError, Txn, TxnError, WatchStream,
};
use steersman_domain::{Key, Revision, Stored, Time};

const STORE: &str = "the store";
const CONSENSUS: &str = "the consensus";

struct Watched<P: ?Sized> {
    supervisor: Supervisor,
    port: Arc<P>,
}

impl Supervisor {
    /// Returns a store whose calls are reported while they hang.
    pub fn watch_store(&self, port: Arc<dyn Store>) -> Arc<dyn Store> {
        Arc::new(Watched { supervisor: self.clone(), port })
    }

    /// Returns a consensus whose calls are reported while they hang.
    pub fn watch_consensus(&self, port: Arc<dyn Consensus>) -> Arc<dyn Consensus> {
        Arc::new(Watched { supervisor: self.clone(), port })
    }
}

#[async_trait]
impl Store for Watched<dyn Store> {
    async fn commit(&self, txns: Vec<Txn>) -> Result<Vec<Result<Committed, Rejected>>, StoreError> {
        self.supervisor.watch_call(STORE, self.port.commit(txns)).await
    }

    async fn commit_each(&self, txns: Vec<Txn>) -> Result<Vec<Result<Committed, TxnError>>, StoreError> {
        self.supervisor.watch_call(STORE, self.port.commit_each(txns)).await
    }

    async fn get(&self, key: &Key, at: Option<Revision>) -> Result<Option<Arc<Stored>>, StoreError> {
        self.supervisor.watch_call(STORE, self.port.get(key, at)).await
    }

    async fn list(&self, query: ListQuery) -> Result<ListPage, StoreError> {
        self.supervisor.watch_call(STORE, self.port.list(query)).await
    }

    async fn watch(&self, scope: Scope, after: Revision) -> Result<Box<dyn WatchStream>, StoreError> {
        self.supervisor.watch_call(STORE, self.port.watch(scope, after)).await
    }

    async fn fresh(&self) -> Result<bool, StoreError> {
        self.supervisor.watch_call(STORE, self.port.fresh()).await
    }

    async fn head(&self) -> Result<Head, StoreError> {
        self.supervisor.watch_call(STORE, self.port.head()).await
    }

    async fn compact(&self, before: Revision) -> Result<Revision, StoreError> {
        self.supervisor.watch_call(STORE, self.port.compact(before)).await
    }

    async fn revision_at(&self, time: Time) -> Result<Revision, StoreError> {
        self.supervisor.watch_call(STORE, self.port.revision_at(time)).await
    }

    async fn time_of(&self, revision: Revision) -> Result<Time, StoreError> {
        self.supervisor.watch_call(STORE, self.port.time_of(revision)).await
    }

    async fn set_term(&self, term: u64) -> Result<(), StoreError> {
        self.supervisor.watch_call(STORE, self.port.set_term(term)).await
    }
}

#[async_trait]
impl Consensus for Watched<dyn Consensus> {
    fn leadership(&self) -> Leadership {
        self.port.leadership()
    }

    /// This call may rightly wait for ever.
    async fn changed(&self, known: &Leadership) -> Leadership {
        self.port.changed(known).await
    }

    async fn state(&self) -> ConsensusState {
        self.supervisor.watch_call(CONSENSUS, self.port.state()).await
    }

    async fn members(&self) -> Vec<Member> {
        self.supervisor.watch_call(CONSENSUS, self.port.members()).await
    }

    async fn append(&self, data: Value) -> Result<u64, ConsensusError> {
        self.supervisor.watch_call(CONSENSUS, self.port.append(data)).await
    }

    async fn entries(&self, after: u64, limit: usize) -> Result<Vec<LogEntry>, ConsensusError> {
        self.supervisor.watch_call(CONSENSUS, self.port.entries(after, limit)).await
    }
}
