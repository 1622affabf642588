//! Ownership of pods. `tests/scenarios/job.txt` has whole Jobs.

use super::ownership::{adopters, plan};
use crate::controllers::garbage::cluster::{Cluster, running_pod};
use steersman_domain::{JOB_TRACKING, Job, LabelSelector, Map, Pod, Resource as _, Str};

#[test]
fn a_matching_pod_is_adopted_and_released_with_the_finalizer() {
    let labels: Map<Str> = [("job", Str::from("j"))].into_iter().collect();
    let mut job = Job::default();
    (job.metadata.name, job.metadata.namespace) = ("j".into(), "ns".into());
    job.spec.selector = Some(LabelSelector { match_labels: labels.clone(), ..LabelSelector::default() });
    let mut cluster = Cluster::new();
    let mut pod = running_pod("ns", "p", "n1", "10.0.0.1");
    pod.metadata.labels = labels;
    cluster.put(pod);
    let job = cluster.put(job);
    let reconcile = |cluster: &mut Cluster| {
        for write in plan(&job, &cluster.snapshot).expect("a change").writes {
            cluster.write(write).expect("accepted");
        }
        assert!(plan(&job, &cluster.snapshot).is_none());
        let pod = cluster.get::<Pod>("ns", "p");
        (pod.metadata.controller().is_some(), pod.metadata.has_finalizer(JOB_TRACKING))
    };
    assert_eq!(adopters(&cluster.get::<Pod>("ns", "p"), &cluster.snapshot), [job.key()]);
    assert_eq!(reconcile(&mut cluster), (true, true));
    cluster.edit::<Pod>("ns", "p", |pod| pod.metadata.labels = Map::default());
    assert_eq!(reconcile(&mut cluster), (false, false));
}
