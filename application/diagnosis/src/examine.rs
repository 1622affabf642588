//! The loop that runs the checks, and reads what they want.

use crate::finding::Diagnosis;
use crate::reader::Reader;
use crate::scene::{Scene, Subject, Want};
use crate::view::View;
use steersman_domain::Time;

/// The logs, histories and ports that one diagnosis reads, each with a request. Further findings go without.
const MAX_DETAILS: usize = 200;

/// Returns what is wrong with a subject at a time. It changes nothing in the cluster.
pub async fn examine(reader: &(impl Reader + ?Sized), subject: &Subject, now: Time) -> Diagnosis {
    let mut scene = Scene { now, ..Scene::default() };
    if let Subject::Object(object) = subject {
        scene.put(object.clone());
    }
    let mut details = 0..MAX_DETAILS;
    loop {
        let (diagnosis, mut wants) = View::new(&scene, subject).diagnose();
        // What is wanted on the strength of incomplete objects may turn out needless.
        let stage = wants.first().map(std::mem::discriminant);
        wants.retain(|want| Some(std::mem::discriminant(want)) == stage);
        wants.retain(|want| matches!(want, Want::List(_)) || details.next().is_some());
        if wants.is_empty() {
            return diagnosis;
        }
        for want in wants {
            scene.read(reader, want).await;
        }
    }
}
