//! Resources of an open store.

use parking_lot::Mutex;
use std::future::Future;
use std::pin::Pin;

type Cleanup = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Resources to release at shutdown, in this order, so that the next start finds the store free.
#[derive(Default)]
pub(super) struct StoreLease(Mutex<Vec<Cleanup>>);

impl std::fmt::Debug for StoreLease {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StoreLease").finish_non_exhaustive()
    }
}

impl StoreLease {
    pub(super) fn with(mut self, cleanup: impl Future<Output = ()> + Send + 'static) -> Self {
        self.cleanups().insert(0, Box::pin(cleanup));
        self
    }

    fn cleanups(&mut self) -> &mut Vec<Cleanup> {
        self.0.get_mut()
    }

    /// Releases the resources once all earlier writes are complete.
    pub(super) async fn release(&mut self) {
        for cleanup in std::mem::take(self.cleanups()) {
            cleanup.await;
        }
    }
}

impl Drop for StoreLease {
    /// The host program may still hold a reference to the API of a dropped cluster.
    fn drop(&mut self) {
        let cleanups = std::mem::take(self.cleanups());
        if let (false, Ok(runtime)) = (cleanups.is_empty(), tokio::runtime::Handle::try_current()) {
            runtime.spawn(async move {
                for cleanup in cleanups {
                    cleanup.await;
                }
            });
        }
    }
}
