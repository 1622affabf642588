//! The loop that runs the checks, and reads what they want.

use crate::acceptance::remove_accepted;
use crate::cost::LOG_BYTES_PER_STEP;
use crate::facts::intended::mark_expected;
use crate::finding::{Diagnosis, Finding, merge};
use crate::reader::{Log, Predecessor, Reader};
use crate::scene::{Answer, Scene, Subject, Want};
use crate::view::View;
use crate::{changes, checks, compose};
use futures_util::future::join_all;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;
use steersman_domain::{Key, Str, Time};

/// The number of logs, histories, ports and measurements that one diagnosis reads, since each costs a request. Further
/// findings are reported without these details.
const MAX_DETAILS: usize = 3000;
/// The same for one namespace, so that no tenant takes the details of the others.
const MAX_DETAILS_OF_NAMESPACE: usize = 500;
/// The size of the logs that are read of one namespace. It allows for the largest log of each workload that is examined.
const MAX_LOG_BYTES_OF_NAMESPACE: usize = 64 * 1024 * 1024;
/// The number of runs of the checks after which only objects are read. A chain of calls can have any length.
const MAX_ROUNDS: usize = 60;
/// The number of requests at a time.
const PARALLEL_READS: usize = 8;

/// The result of running all checks once.
struct Round {
    diagnosis: Diagnosis,
    /// The reads that the checks have asked for, in their order.
    wants: Vec<Want>,
    checked: BTreeMap<Key, Vec<Finding>>,
    exhausted: Vec<Str>,
}

/// A diagnosis with all that it has read and has left out.
pub(crate) struct Examination {
    pub(crate) diagnosis: Diagnosis,
    pub(crate) scene: Scene,
    /// The reads that were beyond the limits.
    pub(crate) unread: Vec<Want>,
    /// The objects that the checks have reached.
    pub(crate) checked: BTreeMap<Key, Vec<Finding>>,
    /// The namespaces that have run out of budget.
    pub(crate) exhausted: Vec<Str>,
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
    /// The rest of a namespace matters only if those have no likely change.
    Surroundings,
}

impl Stage {
    fn of(want: &Want) -> Self {
        match want {
            Want::List(_) => Stage::Objects,
            Want::History(_) => Stage::Changes,
            Want::Changed(..) => Stage::Surroundings,
            _ => Stage::Symptoms,
        }
    }
}

/// The details that a diagnosis has read so far.
#[derive(Default)]
struct Details {
    total: usize,
    by_namespace: BTreeMap<Str, usize>,
    log_bytes: BTreeMap<Str, usize>,
}

impl Details {
    fn allow(&self, want: &Want) -> bool {
        let of_namespace = self.by_namespace.get(want.namespace()).copied().unwrap_or(0);
        let log_bytes = self.log_bytes.get(want.namespace()).copied().unwrap_or(0);
        match want {
            _ if !want.is_limited() => true,
            Want::Log(_) | Want::EarlierLog(_) if log_bytes >= MAX_LOG_BYTES_OF_NAMESPACE => false,
            _ => self.total < MAX_DETAILS && of_namespace < MAX_DETAILS_OF_NAMESPACE,
        }
    }

    /// Counts a read, unless it exceeds a limit.
    fn take(&mut self, want: &Want) -> bool {
        let is_allowed = self.allow(want);
        if is_allowed && want.is_limited() {
            self.total += 1;
            *self.by_namespace.entry(want.namespace().into()).or_default() += 1;
        }
        is_allowed
    }

    /// Counts the size of an answer that is a log.
    fn measure(&mut self, answer: &Answer) {
        if let Answer::Log(Log { pod, .. }, Some(text)) | Answer::EarlierLog(Predecessor { pod, .. }, Some(text)) =
            answer
        {
            *self.log_bytes.entry(pod.namespace.clone()).or_default() += text.len();
        }
    }
}

/// Returns what is wrong with a subject at a time. It changes nothing in the cluster.
///
/// The checks run between its reads, without a pause. So a server calls this on a thread that serves no requests.
pub async fn examine(reader: &(impl Reader + ?Sized), subject: &Subject, now: Time) -> Diagnosis {
    investigate(reader, subject, now).await.diagnosis
}

pub(crate) async fn investigate(reader: &(impl Reader + ?Sized), subject: &Subject, now: Time) -> Examination {
    let mut scene = Scene { now, ..Scene::default() };
    if let Some(object) = subject.object() {
        scene.put(object.clone());
    }
    if let Subject::Selection(objects) = subject {
        objects.iter().for_each(|object| scene.put(object.clone()));
    }
    let mut details = Details::default();
    let mut rounds = 0;
    let mut steps = 0;
    loop {
        let Round { mut diagnosis, wants, checked, exhausted } = run_checks(&scene, subject);
        rounds += 1;
        steps += diagnosis.steps;
        let is_allowed = |want: &Want| details.allow(want) && (rounds < MAX_ROUNDS || !want.is_limited());
        let (wants, unread): (Vec<Want>, Vec<Want>) = wants.into_iter().partition(is_allowed);
        if wants.is_empty() {
            diagnosis.steps = steps + details.log_bytes.values().sum::<usize>() / LOG_BYTES_PER_STEP;
            if !unread.is_empty() {
                diagnosis.unseen.push("further logs and histories: there are too many; specify an object".to_owned());
            }
            return Examination { diagnosis, scene, unread, checked, exhausted };
        }
        for batch in most_urgent(wants).chunks(PARALLEL_READS) {
            let allowed = batch.iter().filter(|want| details.take(want));
            let reads = Vec::from_iter(allowed.map(|want| Answer::read(reader, &scene.snapshot, want.clone())));
            let answers = join_all(reads).await;
            for answer in answers {
                details.measure(&answer);
                scene.add(answer);
            }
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
        Subject::Selection(objects) => objects.iter().flat_map(|object| checks::check(&view, object)).collect(),
        Subject::Awaited(object) => checks::check(&view, object),
    };
    if subject.object().is_none() {
        findings.extend(checks::check_ready_pods(&view));
    }
    checks::add_failing_requests(&view, &mut findings);
    findings.extend(checks::usage_of_mounted_claims(&view));
    findings.extend(checks::check_unkept_volumes(&view));
    checks::note_failed_releases(&view);
    checks::note_exposed_variables(&view);
    let findings = checks::fold_consequences(&view, merge(findings));
    let mut findings = Vec::from_iter(findings.into_iter().map(|it| checks::add_alterations(&view, it)));
    let accepted = remove_accepted(&view, &mut findings);
    // Sorting comes first, so that the worst findings get their history if there is not enough budget for all.
    findings.sort_by_key(|finding| (finding.severity, Reverse(finding.affected.len())));
    for finding in &mut findings {
        // The object may be one that a pod of another namespace has only named.
        let payer = finding.witness.as_ref().map_or(&finding.object.namespace, |pod| &pod.namespace).clone();
        view.on_account_of(&payer, || {
            changes::add_change(&view, finding);
            compose::reword(&view, finding);
            view.hide_values(&payer, finding);
        });
        finding.choose_headline();
    }
    mark_expected(&view, &mut findings);
    let [pending, notes] = [checks::pending_rollouts(&view), view.notes()]
        .map(|lines| Vec::from_iter(lines.iter().map(|line| compose::reword_line(&view, line))));
    let published_ports = view.published_ports.take();
    let diagnosis =
        Diagnosis { findings, unseen: view.unseen(), pending, accepted, notes, steps: view.steps(), published_ports };
    Round { diagnosis, checked: view.checked.take(), exhausted: view.exhausted(), wants: view.into_wants() }
}

/// Returns the wants to read next: the first one of the earliest stage and all others of its variant, each once.
fn most_urgent(mut wants: Vec<Want>) -> Vec<Want> {
    let Some(first) = wants.iter().min_by_key(|want| Stage::of(want)) else { return Vec::new() };
    let variant = discriminant(first);
    let mut seen = BTreeSet::new();
    wants.retain(|want| discriminant(want) == variant && seen.insert(want.clone()));
    wants
}
