//! API access for nodes and users. A connection stays on one server while it responds, then moves
//! to another; its watches end with it.

use crate::server_watch::ServerWatch;
use crate::sim::{Server, Sim};
use async_trait::async_trait;
use std::future::Future;
use std::sync::Arc;
use steersman_application::client::{ApiError, Client, Selection, Write, WriteOptions};
use steersman_domain::ports::{Change, ListPage, StoreError, WatchStream};
use steersman_domain::{Key, Object, Revision, Stored};
use steersman_driver::virtual_time::SeededRng;
use tokio::sync::watch;

/// A connection to a server.
pub(crate) struct Connection {
    /// Network address of the client.
    address: usize,
    sim: Arc<Sim>,
    rng: SeededRng,
    /// Current server.
    server: watch::Sender<Option<usize>>,
}

impl Connection {
    pub(crate) fn new(address: usize, sim: Arc<Sim>, rng: SeededRng) -> Arc<Self> {
        Arc::new(Connection { address, sim, rng, server: watch::Sender::new(None) })
    }

    /// Returns the current server, or another running one.
    fn server(&self) -> Result<usize, ApiError> {
        let sim = &self.sim;
        let current = self.server.borrow().filter(|id| sim.network().server(*id).is_some());
        let chosen = current.or_else(|| sim.random_server(&self.rng).map(|server| server.number));
        let unavailable = || ApiError::Unavailable("no server can be reached".into());
        let id = chosen.ok_or_else(unavailable)?;
        self.server.send_if_modified(|server| server.replace(id) != Some(id));
        Ok(id)
    }

    /// Creates the initial objects of a cluster.
    pub(crate) async fn bootstrap(&self) -> Result<(), ApiError> {
        self.call(|server| async move { server.api.bootstrap().await }).await
    }

    /// Calls a server; after a failure the next call uses another one.
    async fn call<T, F>(&self, request: impl FnOnce(Server) -> F + Send) -> Result<T, ApiError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, ApiError>> + Send + 'static,
    {
        let id = self.server()?;
        let response = self.sim.network().call(self.address, id, request).await;
        let response = response.unwrap_or_else(|| Err(ApiError::Unavailable(format!("server {id} does not respond"))));
        if matches!(response, Err(ApiError::Unavailable(_))) {
            self.server.send_replace(None);
        }
        response
    }
}

#[async_trait]
impl Client for Connection {
    async fn get(&self, key: &Key) -> Result<Arc<Stored>, ApiError> {
        let key = key.clone();
        self.call(move |server| async move { server.client.get(&key).await }).await
    }

    async fn list(&self, selection: &Selection) -> Result<ListPage, ApiError> {
        let selection = selection.clone();
        self.call(move |server| async move { server.client.list(&selection).await }).await
    }

    async fn watch(&self, selection: &Selection, after: Revision) -> Result<Box<dyn WatchStream>, ApiError> {
        let selection = selection.clone();
        let address = self.address;
        let sim = self.sim.clone();
        let open = move |server: Server| async move {
            let remote = RemoteWatch {
                inner: server.client.watch(&selection, after).await?,
                from: server.number,
                to: address,
                sim,
            };
            Ok(ServerWatch::spawn(&server.tasks, after, async { Ok(Box::new(remote) as Box<dyn WatchStream>) }))
        };
        let inner = self.call(open).await?;
        Ok(Box::new(ConnectionWatch { inner, server: self.server.subscribe() }))
    }

    async fn write(&self, writes: Vec<Write>, options: &WriteOptions) -> Vec<Result<Arc<Stored>, ApiError>> {
        let count = writes.len();
        let options = options.clone();
        let writes: Vec<_> = writes.into_iter().map(round_trip).collect();
        let written = self.call(move |server| async move { Ok(server.client.write(writes, &options).await) }).await;
        written.unwrap_or_else(|error| vec![Err(error); count])
    }
}

/// Serializes a write as for the network: JSON objects only have whole seconds.
fn round_trip(write: Write) -> Write {
    let round_trip =
        |object: Object| Object::decode(object.kind(), &object.encode()).expect("an encoded object decodes");
    match write {
        Write::Create(object) => Write::Create(round_trip(object)),
        Write::Update(object, part) => Write::Update(round_trip(object), part),
        Write::Replace(object, uid) => Write::Replace(round_trip(object), uid),
        other @ (Write::Delete(..) | Write::Evict(..) | Write::Bind { .. }) => other,
    }
}

/// A watch whose changes cross the network.
struct RemoteWatch {
    inner: Box<dyn WatchStream>,
    from: usize,
    to: usize,
    sim: Arc<Sim>,
}

#[async_trait]
impl WatchStream for RemoteWatch {
    /// Callers always await the result: see [`ServerWatch`].
    async fn next(&mut self) -> Result<Vec<Change>, StoreError> {
        let changes = self.inner.next().await?;
        let broken = || StoreError::Unavailable("the connection is broken".into());
        self.sim.network().transmit(self.from, self.to).await.ok_or_else(broken)?;
        Ok(changes)
    }

    fn progress(&self) -> Revision {
        self.inner.progress()
    }
}

/// A watch that ends when the connection moves to another server.
struct ConnectionWatch {
    inner: ServerWatch,
    server: watch::Receiver<Option<usize>>,
}

#[async_trait]
impl WatchStream for ConnectionWatch {
    async fn next(&mut self) -> Result<Vec<Change>, StoreError> {
        tokio::select! {
            biased;
            _ = self.server.changed() => Err(StoreError::Unavailable("the client switched servers".into())),
            changes = self.inner.next() => changes,
        }
    }

    fn progress(&self) -> Revision {
        self.inner.progress()
    }
}
