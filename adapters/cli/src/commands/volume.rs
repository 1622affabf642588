//! `steer volume`: shows the standbys of local volumes, and asks for moves and promotions.

use crate::client::{Api, ApiRequest, MERGE_PATCH, ScopeFlags, TargetFlags};
use crate::out;
use anyhow::{Context as _, anyhow, bail};
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use std::time::Duration;
use steersman_domain::volume_copies::{Copies, MIXED_MOMENTS, MOVE_TO, PROMOTE, Stage};
use steersman_domain::{PersistentVolume, PersistentVolumeClaim, Str, Time, names};

/// Interval at which a waiting command reads the volume.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Long enough for someone to notice a promotion that happened over a weekend.
const PROMOTION_SHOWN_FOR: Duration = Duration::from_secs(3 * 24 * 3600);
const VOLUMES: &str = "/api/v1/persistentvolumes";

/// Subcommands of `volume`.
#[derive(Debug, Subcommand)]
pub enum Volume {
    /// List local volumes with their node and the age of their standby
    List(ScopeFlags),
    /// Move a claim's volume to another node without losing data. Other volumes that its pods use move with it
    Move {
        #[command(flatten)]
        request: Request,
        /// Node to move to. Default: the standby's node
        #[arg(long, value_name = "NODE", conflicts_with = "cancel")]
        to: Option<String>,
    },
    /// Replace a lost volume with its standby. Any writes since the last sync are lost
    Promote {
        #[command(flatten)]
        request: Request,
        /// Continue even if a pod's standbys are from different points in time
        #[arg(long, conflicts_with = "cancel")]
        mixed_moments: bool,
    },
}

/// The arguments that `move` and `promote` share.
#[derive(Debug, Args)]
pub struct Request {
    /// Name of the PersistentVolumeClaim
    claim: String,
    /// Cancel an earlier request
    #[arg(long)]
    cancel: bool,
    /// Return as soon as the request is saved, without waiting for it to finish
    #[arg(long, conflicts_with = "cancel")]
    no_wait: bool,
    #[command(flatten)]
    target: TargetFlags,
}

/// Runs `volume`.
///
/// # Errors
/// When the claim has no local volume, or the cluster refuses or gives up the request.
pub async fn run(command: Volume) -> anyhow::Result<()> {
    match command {
        Volume::List(flags) => list(&flags).await,
        Volume::Move { request, to } => {
            if let Some(node) = &to {
                names::subdomain(node).map_err(|reason| anyhow!("{node:?} is not a valid node name: {reason}"))?;
            }
            ask(&request, MOVE_TO, to.as_deref()).await
        }
        Volume::Promote { request, mixed_moments } => {
            ask(&request, PROMOTE, Some(if mixed_moments { MIXED_MOMENTS } else { "true" })).await
        }
    }
}

/// Sets the annotation of a request, and follows it. The default of its value is the node of the standby.
async fn ask(request: &Request, annotation: &str, value: Option<&str>) -> anyhow::Result<()> {
    let api = Api::new(&request.target.client)?;
    let volume = volume_of(&api, &request.target.namespace(&api.namespace), &request.claim).await?;
    let copies = Copies::of(&volume).unwrap_or_default();
    if request.cancel {
        return cancel(&api, &volume, &copies).await;
    }
    let value = value.or(copies.standby_node().map(Str::as_str));
    let value = value.context("the volume has no standby: specify the new node with --to")?;
    let name = &volume.metadata.name;
    annotate(&api, name, json!({annotation: value})).await?;
    if request.no_wait {
        return out::println(format!("requested; `steer volume list` shows the progress of claim {}", request.claim));
    }
    out::eprintln("requested; the move continues even if this command exits, and --cancel withdraws the request");
    out::println(follow(&api, name, annotation, copies.generation).await?)
}

async fn read(api: &Api, name: &str) -> anyhow::Result<PersistentVolume> {
    Ok(serde_json::from_value(api.json(ApiRequest::get(format!("{VOLUMES}/{name}"))).await?)?)
}

/// Returns the local volume of a claim.
async fn volume_of(api: &Api, namespace: &str, claim: &str) -> anyhow::Result<PersistentVolume> {
    // `steer why` and `get -o name` print a claim with its kind.
    let name = ["persistentvolumeclaim/", "pvc/"].iter().find_map(|kind| claim.strip_prefix(kind)).unwrap_or(claim);
    names::subdomain(name).map_err(|reason| anyhow!("{claim:?} is not a valid claim name: {reason}"))?;
    let path = format!("/api/v1/namespaces/{namespace}/persistentvolumeclaims/{name}");
    let claim: PersistentVolumeClaim = serde_json::from_value(api.json(ApiRequest::get(path)).await?)?;
    if claim.spec.volume_name.is_empty() {
        bail!("claim {name} has no volume yet");
    }
    let volume = read(api, &claim.spec.volume_name).await?;
    if volume.made_by().is_none() {
        bail!("claim {name} uses the volume {}, which was not provisioned by steersman.io/local", volume.metadata.name);
    }
    Ok(volume)
}

async fn annotate(api: &Api, volume: &str, annotations: Value) -> anyhow::Result<()> {
    let patch = json!({"metadata": {"annotations": annotations}});
    api.json(ApiRequest::patch(format!("{VOLUMES}/{volume}"), MERGE_PATCH, &patch).idempotent()).await?;
    Ok(())
}

/// Withdraws the requests of all volumes that move together.
async fn cancel(api: &Api, volume: &PersistentVolume, copies: &Copies) -> anyhow::Result<()> {
    let own = &volume.metadata.name;
    for name in std::iter::once(own).chain(copies.group.iter().filter(|name| *name != own)) {
        annotate(api, name, json!({MOVE_TO: null, PROMOTE: null})).await?;
    }
    out::println("withdrawn; a volume that is already switching nodes will finish doing so")
}

/// Prints the progress of a request until it ends, and returns the description of its success.
async fn follow(api: &Api, name: &str, annotation: &str, generation: u64) -> anyhow::Result<String> {
    let mut shown = String::new();
    loop {
        let volume = read(api, name).await?;
        let copies = Copies::of(&volume).unwrap_or_default();
        if !volume.metadata.annotations.contains_key(annotation) {
            return match copies.ending {
                Some(ending) if copies.generation > generation => Ok(ending.message),
                Some(ending) if !ending.has_succeeded => bail!("the volume was not moved: {}", ending.message),
                _ => bail!("the request was withdrawn"),
            };
        }
        let state = state(&copies);
        if state != shown && (copies.stage != Stage::Settled || copies.obstacle.is_some()) {
            out::eprintln(&state);
            shown = state;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Describes what happens to a volume, or what is in the way.
fn state(copies: &Copies) -> String {
    let activity = match copies.stage {
        Stage::Settled if copies.standby.is_some() && copies.taken_at().is_none() => "first round",
        Stage::Settled => "",
        Stage::Copying => "copying",
        Stage::Stopping => "stopping its pods",
        Stage::LastRound => "last round",
        Stage::Activating | Stage::Moved => "changing its node",
        Stage::Promoting | Stage::Promoted => "promoting",
    };
    let trouble = match (&copies.obstacle, copies.failure()) {
        (Some(obstacle), _) => format!("waiting: {obstacle}"),
        (None, Some(failure)) => format!("failed: {failure}"),
        (None, None) => String::new(),
    };
    let parts: Vec<&str> = [activity, trouble.as_str()].into_iter().filter(|part| !part.is_empty()).collect();
    parts.join("; ")
}

async fn list(flags: &ScopeFlags) -> anyhow::Result<()> {
    let api = Api::new(&flags.target.client)?;
    let scope = flags.scope(&api.namespace);
    let now = Time::from_secs(out::now());
    let mut rows = Vec::new();
    for item in api.list(&ApiRequest::get(VOLUMES)).await? {
        let volume: PersistentVolume = serde_json::from_value(item)?;
        rows.extend(row(&volume, now).filter(|row| scope.namespace().is_none_or(|namespace| row[0] == namespace)));
    }
    if rows.is_empty() {
        out::eprintln("No local volumes found.");
        return Ok(());
    }
    rows.sort();
    rows.insert(0, ["NAMESPACE", "CLAIM", "NODE", "STANDBY", "STANDBY AGE", "STATE"].map(String::from).to_vec());
    if scope.namespace().is_some() {
        for row in &mut rows {
            row.remove(0);
        }
    }
    out::print(out::columns(&rows, false))
}

/// Returns the cells of a local volume with a claim. The first is its namespace.
fn row(volume: &PersistentVolume, now: Time) -> Option<Vec<String>> {
    let node = volume.made_by()?;
    let claim = volume.spec.claim_ref.as_ref()?;
    let copies = Copies::of(volume).unwrap_or_default();
    let none = || "<none>".to_owned();
    Some(vec![
        claim.namespace.to_string(),
        claim.name.to_string(),
        node.to_string(),
        copies.standby_node().map_or_else(none, Str::to_string),
        copies.taken_at().map_or_else(none, |taken_at| out::duration((now.secs() - taken_at.secs()).max(0))),
        recent_loss(&copies, now).unwrap_or_else(|| state(&copies)),
    ])
}

/// Describes a recent promotion, and the volume's state since then.
fn recent_loss(copies: &Copies, now: Time) -> Option<String> {
    let lost = copies.lost_seconds?;
    let age = now.since(copies.moved_at?);
    let promotion = format!(
        "promoted {} ago, losing up to {lost}s of writes, or more if its node was only cut off",
        out::duration(age.as_secs().cast_signed())
    );
    let state = state(copies);
    (age < PROMOTION_SHOWN_FOR).then(|| if state.is_empty() { promotion } else { format!("{promotion}; {state}") })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::testing::{plain_client, serve, test_response};
    use steersman_domain::volume_copies::COPIES;

    fn volume(copies: &Value) -> Value {
        let annotations = json!({"pv.kubernetes.io/provisioned-by": "steersman.io/local", COPIES: copies.to_string()});
        json!({"metadata": {"name": "v", "labels": {"steersman.io/node": "a"}, "annotations": annotations},
            "spec": {"claimRef": {"namespace": "shop", "name": "data"}}})
    }

    #[test]
    fn a_row_shows_the_age_of_the_standby_and_its_trouble() {
        let taken_at = "1970-01-01T00:01:00Z";
        let failure = json!({"kind": "Other", "message": "node b: no space"});
        for (copies, expected) in [
            (json!({}), ["<none>", "<none>", ""]),
            (
                json!({"movedAt": taken_at, "lostSeconds": 12}),
                [
                    "<none>",
                    "<none>",
                    "promoted 40s ago, losing up to 12s of writes, or more if its node was only cut off",
                ],
            ),
            (json!({"standby": {"node": "b"}}), ["b", "<none>", "first round"]),
            (json!({"standby": {"node": "b", "takenAt": taken_at}}), ["b", "40s", ""]),
            (
                json!({"stage": "LastRound", "standby": {"node": "b", "takenAt": taken_at, "failure": failure}}),
                ["b", "40s", "last round; failed: node b: no space"],
            ),
        ] {
            let volume = serde_json::from_value(volume(&copies)).expect("a volume");
            let row = row(&volume, Time::from_secs(100)).expect("a local volume");
            assert_eq!(row[..3], ["shop", "data", "a"]);
            assert_eq!(row[3..], expected, "{copies}");
        }
    }

    #[tokio::test]
    async fn only_a_new_generation_counts_as_success() {
        let ending = |has_succeeded: bool| json!({"hasSucceeded": has_succeeded, "message": "text"});
        for (copies, expected) in [
            (json!({"generation": 2, "ending": ending(true)}), Ok("text")),
            (json!({"generation": 1, "ending": ending(true)}), Err("the request was withdrawn")),
            (json!({"generation": 1, "ending": ending(false)}), Err("the volume was not moved: text")),
        ] {
            let body = volume(&copies).to_string();
            let (address, _) = serve(move |_, _| test_response(200, &body)).await;
            let result = follow(&plain_client(address), "v", MOVE_TO, 1).await.map_err(|error| error.to_string());
            assert_eq!(result, expected.map(String::from).map_err(String::from));
        }
    }
}
