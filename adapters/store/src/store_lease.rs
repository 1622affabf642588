//! The cleanup that closes an open store.

use parking_lot::Mutex;
use std::future::Future;
use std::pin::Pin;

type Cleanup = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The resources of an open store. Release them at shutdown, so that the next start finds the store unlocked.
#[derive(Default)]
pub struct StoreLease(Mutex<Vec<Cleanup>>);

impl std::fmt::Debug for StoreLease {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StoreLease").finish_non_exhaustive()
    }
}

impl StoreLease {
    /// Adds a cleanup step, which runs before the ones that were added earlier.
    #[must_use]
    pub fn with(mut self, cleanup: impl Future<Output = ()> + Send + 'static) -> Self {
        self.cleanups().insert(0, Box::pin(cleanup));
        self
    }

    fn cleanups(&mut self) -> &mut Vec<Cleanup> {
        self.0.get_mut()
    }

    /// Releases the resources once all earlier writes are complete.
    pub async fn release(&mut self) {
        for cleanup in std::mem::take(self.cleanups()) {
            cleanup.await;
        }
    }
}

impl Drop for StoreLease {
    /// Cleans up in the background. Dropping the store is not enough, because the host program may still hold a
    /// reference to it through a dropped cluster's API.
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
