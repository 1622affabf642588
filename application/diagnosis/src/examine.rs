//! The loop that runs the checks, and reads what they want.

use crate::acceptance::remove_accepted;
use crate::change::describe_change;
use crate::checks;
use crate::finding::{Diagnosis, merge};
use crate::reader::Reader;
use crate::scene::{Scene, Subject, Want};
use crate::view::View;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::mem::discriminant;
use steersman_domain::Time;

/// The number of logs, histories and ports that one diagnosis reads, since each costs a request. Further findings are
/// reported without these details.
const MAX_DETAILS: usize = 200;

/// The result of running all checks once.
struct Round {
    diagnosis: Diagnosis,
    /// What the checks have looked for in vain, in the order in which they have asked.
    wants: Vec<Want>,
}

/// The order in which wants are read. What the checks want in a later stage may turn out needless once they have the
/// answers of an earlier one.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    /// Objects decide which failures there are.
    Objects,
    /// Logs and ports can lead from a failure to a deeper cause.
    Symptoms,
    /// Histories only add the change to a cause that is settled.
    Changes,
}

impl Stage {
    fn of(want: &Want) -> Self {
        match want {
            Want::List(_) => Stage::Objects,
            Want::Log(_) | Want::Port(_) | Want::Usage(_) | Want::Traffic(_) => Stage::Symptoms,
            Want::History(_) => Stage::Changes,
        }
    }
}

/// Returns what is wrong with a subject at a time. It changes nothing in the cluster.
pub async fn examine(reader: &(impl Reader + ?Sized), subject: &Subject, now: Time) -> Diagnosis {
    let mut scene = Scene { now, ..Scene::default() };
    if let Some(object) = subject.object() {
        scene.put(object.clone());
    }
    let mut details_left = MAX_DETAILS;
    loop {
        let round = run_checks(&scene, subject);
        let mut wants = most_urgent(round.wants);
        if !matches!(wants.first(), Some(Want::List(_))) {
            wants.truncate(details_left);
            details_left -= wants.len();
        }
        if wants.is_empty() {
            return round.diagnosis;
        }
        for want in wants {
            scene.read(reader, want).await;
        }
    }
}

fn run_checks(scene: &Scene, subject: &Subject) -> Round {
    let view = View::new(scene, subject);
    let mut findings = match subject {
        Subject::Cluster => checks::check_all(&view, ""),
        Subject::Namespaces(namespaces) => {
            namespaces.iter().flat_map(|namespace| checks::check_all(&view, namespace)).collect()
        }
        Subject::Object(object) => checks::check_in_depth(&view, object),
        Subject::Awaited(object) => checks::check(&view, object),
    };
    findings.extend(checks::usage_of_mounted_claims(&view));
    findings.extend(checks::check_unkept_volumes(&view));
    let mut findings = merge(findings);
    let accepted = remove_accepted(&view, &mut findings);
    // Sorting comes first, so that the worst findings get their history if there is not enough budget for all.
    findings.sort_by_key(|finding| (finding.severity, Reverse(finding.affected.len())));
    for finding in &mut findings {
        finding.change = describe_change(&view, &finding.suspects).unwrap_or_default();
    }
    let pending = checks::pending_rollouts(&view);
    Round { diagnosis: Diagnosis { findings, unseen: view.unseen(), pending, accepted }, wants: view.into_wants() }
}

/// Returns the wants to read next: the first one of the earliest stage and all others of its variant, each once.
fn most_urgent(mut wants: Vec<Want>) -> Vec<Want> {
    let Some(first) = wants.iter().min_by_key(|want| Stage::of(want)) else { return Vec::new() };
    let variant = discriminant(first);
    let mut seen = BTreeSet::new();
    wants.retain(|want| discriminant(want) == variant && seen.insert(want.clone()));
    wants
}
