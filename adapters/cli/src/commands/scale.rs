//! `steer scale`: sets the number of replicas.

use crate::client::{self, Api, ApiRequest, Discovery, MERGE_PATCH, TargetFlags};
use crate::out;
use anyhow::bail;
use clap::Args;
use serde::Deserialize;
use serde_json::json;
use steersman_domain::views::{Verbatim, decode, if_valid};

/// The arguments of `scale`.
#[derive(Debug, Args)]
pub struct Scale {
    /// TYPE NAME or TYPE/NAME…
    #[arg(required = true, value_name = "RESOURCE")]
    what: Vec<String>,
    /// New number of replicas
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = clap::value_parser!(i32).range(0..))]
    replicas: i32,
    /// Scale only if the current replica count matches this number
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = clap::value_parser!(i32).range(0..))]
    current_replicas: Option<i32>,
    #[command(flatten)]
    target: TargetFlags,
}

/// The `scale` subresource of a workload.
#[derive(Default, Deserialize)]
#[serde(default)]
struct CurrentScale {
    metadata: ScaleMetadata,
    spec: ScaleSpec,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ScaleMetadata {
    resource_version: Verbatim,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ScaleSpec {
    #[serde(deserialize_with = "if_valid")]
    replicas: Option<i64>,
}

/// Runs `scale`.
///
/// # Errors
/// When the server rejects the request, or the current number differs from `--current-replicas`.
pub async fn run(scale: Scale) -> anyhow::Result<()> {
    let api = Api::new(&scale.target.client)?;
    let namespace = scale.target.namespace(&api.namespace);
    for target in client::resolve(&scale.what, &Discovery::load(&api).await?)? {
        if target.names.is_empty() {
            bail!("specify the names of the {} to scale", target.resource.plural);
        }
        for name in &target.names {
            let path = format!("{}/scale", target.resource.path(Some(&namespace), Some(name)));
            let mut patch = json!({"spec": {"replicas": scale.replicas}});
            if let Some(expected) = scale.current_replicas {
                let current: CurrentScale = decode(&api.json(ApiRequest::get(path.clone())).await?);
                let found = current.spec.replicas.unwrap_or(0);
                if found != i64::from(expected) {
                    bail!("expected {expected} replicas, found {found}");
                }
                // The server rejects the patch if another client has changed the object meanwhile.
                patch["metadata"] = json!({"resourceVersion": current.metadata.resource_version});
            }
            api.json(ApiRequest::patch(path, MERGE_PATCH, &patch).idempotent()).await?;
            out::println(format!("{} scaled", target.resource.object_ref(name)))?;
        }
    }
    Ok(())
}
