//! Runs diagnoses on threads that serve no requests. The checks compute without a pause, so a few large ones would
//! otherwise stop the whole API.

use crate::service::ApiService;
use std::sync::Arc;
use steersman_apiserver::access::user::User;
use steersman_apiserver::status::Failure;
use steersman_application::client::ApiError;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// Returns the name of a user's queue. The service accounts of a namespace share one, since a tenant can create many.
fn tenant(user: &User) -> Arc<str> {
    match user.name.rsplit_once(':') {
        Some((namespace, _)) if namespace.starts_with("system:serviceaccount:") => namespace.into(),
        _ => user.name.clone(),
    }
}

/// Runs work on a thread of its own, until it ends or `unwanted` completes. Returns `None` then, and after a panic.
pub(super) async fn on_own_thread<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
    unwanted: impl Future<Output = ()> + Send + 'static,
) -> Option<T> {
    let runtime = Handle::current();
    // A runtime that shuts down drops this future, and then waits for the thread.
    let (_awaited, abandoned) = oneshot::channel::<()>();
    let run = async move {
        tokio::select! {
            biased;
            _ = abandoned => None,
            () = unwanted => None,
            result = work => Some(result),
        }
    };
    tokio::task::spawn_blocking(move || runtime.block_on(run)).await.ok()?
}

impl ApiService {
    /// Runs a diagnosis for a user as soon as a worker is free. If the future is dropped, the diagnosis ends at its next
    /// read.
    pub(crate) async fn run_diagnosis<T: Send + 'static>(
        &self,
        user: &User,
        diagnosis: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, Failure> {
        // A simulation has a single thread.
        let Ok(runtime) = Handle::try_current() else { return Ok(diagnosis.await) };
        let service = self.clone();
        let tenant = tenant(user);
        let (_awaited, mut abandoned) = oneshot::channel::<()>();
        // The task outlives the request, so that a client who hangs up frees the seat only when the thread has ended.
        let task = runtime.spawn(async move {
            let clock = service.api().clock();
            let _seat = tokio::select! {
                biased;
                _ = &mut abandoned => return Ok(None),
                seat = service.diagnosis_workers().enter(&tenant, 1, &**clock) => seat?,
            };
            Ok::<_, Failure>(on_own_thread(diagnosis, async move { _ = abandoned.await }).await)
        });
        let result = task.await.unwrap_or(Ok(None))?;
        result.ok_or_else(|| ApiError::Unavailable("diagnosis failed: see the server log".into()).into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_service_accounts_of_a_namespace_are_one_tenant() {
        let of = |name| tenant(&User::new(name, &[]));
        assert_eq!(of("system:serviceaccount:shop:a"), of("system:serviceaccount:shop:b"));
        assert_ne!(of("system:serviceaccount:shop:a"), of("system:serviceaccount:blog:a"));
        assert_ne!(of("oidc:ann"), of("oidc:bob"));
    }

    #[tokio::test]
    async fn work_that_computes_leaves_the_runtime_free_and_ends_with_its_caller() {
        let (resume, blocked) = std::sync::mpsc::channel::<()>();
        let (started, has_started) = oneshot::channel();
        let (running, has_ended) = oneshot::channel::<()>();
        let work = async move {
            let _running = running;
            started.send(()).expect("the test waits");
            blocked.recv().expect("the test resumes it");
            std::future::pending::<()>().await;
        };
        let caller = tokio::spawn(on_own_thread(work, std::future::pending()));
        has_started.await.expect("it starts");
        caller.abort();
        resume.send(()).expect("it is blocked");
        has_ended.await.expect_err("the work is dropped");
    }
}
