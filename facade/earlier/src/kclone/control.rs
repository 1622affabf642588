//! `control-loop`: reconciles the database at an interval, as the Python program does, and runs pods.

use super::database::Database;
use super::decisions;
use super::live::LiveCluster;
use super::state::State;
use std::path::{Path, PathBuf};
use std::time::Duration;
use steersman_cli::out;
use steersman_serving::stop;

/// Runs the loop until the process is asked to stop, then ends all pods.
///
/// # Errors
/// When the first pass fails. Later failures are printed, and pods keep running.
pub(super) fn run(path: PathBuf, interval: Duration) -> anyhow::Result<()> {
    stop::block_on(async move |mut stop| {
        out::println(format!("Starting control loop with DB {} (ctrl-c to stop)", path.display()))?;
        let mut live = LiveCluster::new(&path)?;
        let mut last_state = None;
        let mut failure = None;
        let mut is_first = true;
        let result = loop {
            let outcome = tokio::select! {
                biased;
                () = stop.signalled() => break Ok(()),
                outcome = tick(&path, &mut live, &mut last_state) => outcome,
            };
            match outcome {
                Ok(()) => (failure, is_first) = (None, false),
                Err(error) if is_first => break Err(error),
                Err(error) => {
                    let message = steersman_cli::errors::format_error(&error);
                    if failure.as_ref() != Some(&message) {
                        out::eprintln(format!(
                            "{message}; the pods keep running, retrying in {} s",
                            interval.as_secs()
                        ));
                    }
                    failure = Some(message);
                }
            }
            tokio::select! {
                biased;
                () = stop.signalled() => break Ok(()),
                () = tokio::time::sleep(interval) => {}
            }
        };
        live.shut_down(&mut stop).await;
        result
    })
}

/// Runs one pass: reconciles deployments, places pods, saves the state and runs processes.
/// `last_state` is the state after the last pass; an unchanged state needs no work.
async fn tick(path: &Path, live: &mut LiveCluster, last_state: &mut Option<State>) -> anyhow::Result<()> {
    let (database, before) = Database::open(path).await?;
    let mut state = before.clone();
    live.observe(&mut state).await?;
    if last_state.as_ref() != Some(&state) {
        decisions::reconcile(&mut state)?;
        decisions::schedule(&mut state)?;
    }
    if state == before {
        database.close().await;
    } else {
        database.save(&state).await?;
    }
    live.run(&state).await?;
    *last_state = Some(state);
    Ok(())
}
