//! `steer authority`: shows and replaces the certificate authority of a cluster.

use crate::client::{Api, ApiRequest, ClientFlags};
use crate::out;
use anyhow::Context as _;
use clap::{Args, Subcommand};
use serde_json::json;
use steersman_application::authority::{AuthorityStatus, Stage, StageRequest, TrustedAuthority};

const PATH: &str = "/apis/steersman.io/v1/authority";
const OTHER_VERSION: &str = "invalid response: the server may be running a different version";

/// Subcommands of `authority`.
#[derive(Debug, Subcommand)]
pub enum Authority {
    /// Show the trusted CAs, when they expire, and anything that is not ready for the next step
    Status(ClientFlags),
    /// Step 1: create a new CA, and make servers, nodes and pods trust both the old and the new one
    Add(ClientFlags),
    /// Step 2: issue all certificates and tokens from the new CA
    Switch(Step),
    /// Step 3: stop trusting the old CA and delete its key
    Retire(Step),
}

/// The arguments of a step that can break clients.
#[derive(Debug, Args)]
pub struct Step {
    #[command(flatten)]
    client: ClientFlags,
    /// Continue even if some pods, tokens or clients are not ready. They may lose access to the API
    #[arg(long)]
    force: bool,
}

/// Runs `authority`.
///
/// # Errors
/// When the server rejects the request.
pub async fn run(command: Authority) -> anyhow::Result<()> {
    let (client, request) = match command {
        Authority::Status(client) => {
            let status = Api::new(&client)?.json(ApiRequest::get(PATH)).await?;
            let status = serde_json::from_value(status).context(OTHER_VERSION)?;
            return out::print_escaped(&summary(&status, out::now()));
        }
        Authority::Add(client) => (client, StageRequest { stage: Stage::Trusting, force: false }),
        Authority::Switch(Step { client, force }) => (client, StageRequest { stage: Stage::Issuing, force }),
        Authority::Retire(Step { client, force }) => (client, StageRequest { stage: Stage::Single, force }),
    };
    let trusted = Api::new(&client)?.json(ApiRequest::post(PATH, &json!(request))).await?;
    let trusted: Vec<TrustedAuthority> = serde_json::from_value(trusted).context(OTHER_VERSION)?;
    out::print_escaped(&format!("{}\n", table(request.stage, &trusted, out::now())))?;
    out::println(match request.stage {
        Stage::Trusting => {
            "the servers trust both authorities: replace all copies of kubeconfigs, restart the pods that call the \
                API, and see `steer authority status`"
        }
        Stage::Issuing => {
            "the new authority now issues certificates: replace all copies of kubeconfigs again, and see `steer \
             authority status`"
        }
        Stage::Single => "the servers trust one authority: if it is new, back up their ca.crt and ca.key",
    })
}

fn table(stage: Stage, authorities: &[TrustedAuthority], now: i64) -> String {
    let roles: &[&str] = match stage {
        Stage::Single => &["issues"],
        Stage::Trusting => &["old, issues", "new, trusted"],
        Stage::Issuing => &["new, issues", "old, trusted"],
    };
    let mut rows = vec![["AUTHORITY", "ROLE", "EXPIRES"].map(str::to_owned).to_vec()];
    for (authority, role) in authorities.iter().zip(roles) {
        let expires = authority.expires;
        let left = match expires.secs() - now {
            ..=0 => "expired".to_owned(),
            seconds => format!("in {} days", seconds / 86_400),
        };
        rows.push(vec![authority.fingerprint.clone(), (*role).to_owned(), format!("{expires} ({left})")]);
    }
    out::columns(&rows, false)
}

/// Describes the authorities, and the next step.
fn summary(status: &AuthorityStatus, now: i64) -> String {
    let next = match status.stage {
        Stage::Single => None,
        Stage::Trusting => Some("steer authority switch"),
        Stage::Issuing => Some("steer authority retire"),
    };
    let mut text = table(status.stage, &status.authorities, now);
    if !status.dependents.is_empty() {
        text += &format!("\nNot ready for `{}`:\n", next.unwrap_or("steer authority add"));
        text.extend(status.dependents.iter().map(|dependent| format!("  {dependent}\n")));
    } else if let Some(next) = next {
        text += &format!(
            "\nNothing known to the cluster blocks `{next}`. The cluster cannot detect kubeconfigs that are not in \
             use.\n"
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_names_the_next_step_and_its_dependents() {
        let mut status: AuthorityStatus = serde_json::from_value(json!({"stage": "Issuing",
            "authorities": [{"fingerprint": "b", "expires": "1970-01-11T00:00:00Z"},
                {"fingerprint": "a", "expires": "1970-01-01T00:00:00Z"}],
            "dependents": [{"kind": "Node", "name": "n1", "reason": "is away"}]}))
        .expect("a status");
        let text = summary(&status, 0);
        let lines: Vec<&str> = text.lines().collect();
        assert!(lines[1].contains("new, issues") && lines[1].contains("(in 10 days)"), "{text}");
        assert!(lines[2].contains("old, trusted") && lines[2].contains("(expired)"), "{text}");
        assert!(text.ends_with("Not ready for `steer authority retire`:\n  node n1: is away\n"), "{text}");
        status.dependents.clear();
        assert!(summary(&status, 0).contains("Nothing known to the cluster blocks `steer authority retire`"));
    }
}
