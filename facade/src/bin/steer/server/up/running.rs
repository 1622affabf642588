//! A second `steer up --detach` for a Compose project, which goes to the cluster that runs already.

use super::{UpOptions, folder};
use crate::config::Start;
use crate::server::node_store::NodeStore;
use steersman_cli::client::{Api, ApiClient, ClientFlags};
use steersman_cli::{host, local, out};
use steersman_projects::addresses::{Promise, print_addresses, verify_addresses};
use steersman_projects::apply::ApplyOptions;
use steersman_projects::follow::Source;
use steersman_projects::sources::{Sources, is_project};
use steersman_projects::watchdog::OnStall;

/// Returns whether the start names a project, and asks nothing of the cluster that the running one lacks.
pub(super) fn takes_project(options: &UpOptions, start: Option<&Start>) -> bool {
    let data_dir = &options.serve.data_dir;
    let running = if local::is_running(data_dir) { Start::read(data_dir).ok().flatten() } else { None };
    let has_settings = start.zip(running).is_some_and(|(start, running)| start.is_covered_by(&running));
    has_settings && options.files.iter().any(|file| is_project(host::local(), file))
}

/// Applies the sources as `steer apply` does.
pub(super) fn apply(options: UpOptions) -> anyhow::Result<()> {
    let mut sources = Sources::read(host::local(), &options.files, false, &options.compose.options(), None)?;
    folder::leave_out_adjacent(&mut sources, options.folder);
    out::eprintln(format!("note: applying to the cluster running in {}", options.serve.data_dir.display()));
    let flags = ClientFlags::of_file(options.serve.data_dir.join("kubeconfig"));
    if let Some(compose) = &mut sources.compose {
        compose.is_followed = options.wait;
        compose.is_awaited = options.wait;
        compose.note_devices();
    }
    steersman_cli::run_client(async {
        let api = Api::new(&flags)?;
        folder::skip_released(&api, &mut sources, &options).await?;
        if sources.is_empty() {
            return Ok(());
        }
        let images = NodeStore::of_cluster(flags);
        steersman_projects::build(&mut sources, &images).await?;
        steersman_projects::apply(&api, &mut sources, None, &images, ApplyOptions::PLAIN).await?;
        if !options.wait {
            return Ok(print_addresses(&api, &sources.documents(), &api.namespace).await?);
        }
        let source = Source::Remote(ApiClient::clone(&api));
        steersman_projects::wait(source, &api, &sources, &api.namespace, OnStall::GiveUp).await?;
        verify_addresses(&api, &sources.documents(), &api.namespace, Promise::Valid).await?;
        out::println("all ready")
    })
}
