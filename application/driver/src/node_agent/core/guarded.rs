//! Calls of a runtime for one pod. A panic fails that call as an outage would: the pod reports it, and its
//! step is retried, while the other pods of the node go on.

use crate::supervision::catch_async;
use steersman_domain::ports::RuntimeError;

/// Runs a call of a runtime, and returns its panic as an error.
pub(crate) async fn guarded<T>(call: impl Future<Output = Result<T, RuntimeError>> + Unpin) -> Result<T, RuntimeError> {
    catch_async(call).await.unwrap_or_else(|panic| {
        tracing::error!(%panic, "a runtime panicked");
        Err(RuntimeError::Unavailable(format!("the runtime panicked: {panic}")))
    })
}
