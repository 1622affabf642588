//! A host on tokio and its clock, which tests can pause.

use crate::host::Host;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use steersman_domain::Time;
use steersman_domain::ports::{Clock, Entropy, SpawnHandle, Spawner, Task};
use tokio::time::Instant;

struct SystemClock(Instant);

#[async_trait::async_trait]
impl Clock for SystemClock {
    fn now(&self) -> Time {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).expect("the clock is after the epoch");
        Time::from_micros(i64::try_from(since.as_micros()).expect("the time fits in 64 bits"))
    }

    fn monotonic(&self) -> Duration {
        self.0.elapsed()
    }

    async fn sleep(&self, duration: Duration) {
        tokio::time::sleep(duration).await;
    }
}

struct TokioSpawner(tokio::runtime::Handle);

impl Spawner for TokioSpawner {
    fn spawn(&self, _: &'static str, task: Task) -> SpawnHandle {
        let task = self.0.spawn(task);
        SpawnHandle::new(move || task.abort())
    }
}

/// Pseudorandom numbers (SplitMix64). Those of the domain crate would bring mocks of every port.
struct SplitMix64(AtomicU64);

impl Entropy for SplitMix64 {
    fn random(&self) -> u64 {
        let step = 0x9e37_79b9_7f4a_7c15_u64;
        let state = self.0.fetch_add(step, Ordering::Relaxed).wrapping_add(step);
        let mixed = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }
}

/// Returns a host on the current tokio runtime.
///
/// # Panics
/// Outside a tokio runtime.
pub fn host(seed: u64) -> Host {
    let spawner = Arc::new(TokioSpawner(tokio::runtime::Handle::current()));
    let entropy = Arc::new(SplitMix64(AtomicU64::new(seed)));
    Host::new(Arc::new(SystemClock(Instant::now())), spawner, entropy)
}
