//! The decisions about backups. The simulator plays them in sequences.

use super::binds::name_of;
use super::contents::{Contents, Extent, Item, SKIP};
use super::health::{Health, PARTIAL, ServerTrouble};
use super::protocol::RestoreRequest;
use super::recorded_binds;
use super::restore::cluster::{ClusterPlan, Files};
use super::restore::copy::json_of;
use super::restore::locate::{self, Answer, Location};
use super::restore::objects;
use super::restore::plan::Plan;
use super::restore::request::Selected;
use super::restore::{PlannedFill, Present};
use super::selection::{expired, of_other_cluster};
use super::timetable::Timetable;
use crate::releases::{PREVIEW_OF, Phase, RELEASE, WRITTEN_BY};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::backups::{
    BackupRetention, Bind, FillStage, ImageCopy, PlaceState, RepositoryBackup, StandbyMoment, VolumeCopy,
};
use steersman_domain::compose::{
    DEPENDS_ON, IMAGE_ID, IMAGE_SOURCE, NETWORKS, ONE_OFF, PROJECT_LABEL, SERVICE_LABEL, pinned_name,
};
use steersman_domain::cron::Cron;
use steersman_domain::dynamic::builtin::{NETWORK_POLICY, ROLE_BINDING};
use steersman_domain::network_policy::{DENIED_NAMESPACE, POD_NETWORK};
use steersman_domain::volume_copies::{Copies, StandbyRecord};
use steersman_domain::{
    DIRECTORY, JOB_CONTROLLER_UID, Job, Key, Kind, Node, Object, PersistentVolume, Pod, Resource as _, Time, Uid,
    VOLUMES_DIRECTORY,
};

const HOUR: Duration = Duration::from_secs(3600);

fn hours(count: i64) -> Time {
    Time::from_secs(1_700_006_400 + count * 3600)
}

/// Returns an object of the namespace `shop`, whose UID is its name.
fn saved(kind: Kind, name: &str, mut content: Value) -> Object {
    for (field, value) in [("name", name), ("uid", name), ("namespace", "shop")] {
        content["metadata"][field] = value.into();
    }
    Object::from_value(kind, content).expect("an object")
}

/// Returns the volume of the claim `shop/data` on the node `a`.
fn volume() -> PersistentVolume {
    let metadata = json!({"name": "v", "labels": {"steersman.io/node": "a"}, "finalizers": [DIRECTORY],
        "annotations": {"pv.kubernetes.io/provisioned-by": "steersman.io/local"}});
    let spec = json!({"claimRef": {"name": "data", "namespace": "shop", "uid": "data"}});
    serde_json::from_value(json!({"metadata": metadata, "spec": spec})).expect("a volume")
}

fn claim() -> Object {
    saved(Kind::PersistentVolumeClaim, "data", json!({"spec": {"volumeName": "v"}}))
}

/// Returns the specification of a pod that has the claim, writes to `/srv/uploads` and reads `/srv/config`.
fn writer() -> Value {
    let volumes = json!([{"name": "data", "persistentVolumeClaim": {"claimName": "data"}},
        {"name": "uploads", "hostPath": {"path": "/srv/uploads"}}, {"name": "config", "hostPath": {"path": "/srv/config"}}]);
    let mounts = json!([{"name": "uploads", "mountPath": "/uploads"},
        {"name": "config", "mountPath": "/config", "readOnly": true}]);
    json!({"nodeName": "a", "volumes": volumes, "containers": [{"name": "main", "image": "web", "volumeMounts": mounts}]})
}

fn project(pod: Value) -> Vec<Object> {
    let pod = saved(Kind::Pod, "web", json!({"metadata": pod, "spec": writer()}));
    vec![Object::PersistentVolume(Arc::new(volume())), claim(), pod]
}

fn titles(contents: &Contents) -> Vec<Vec<String>> {
    contents.groups.iter().map(|group| group.iter().map(Item::title).collect()).collect()
}

#[test]
fn a_volume_is_saved_during_its_deletion_for_as_long_as_it_has_its_claim() {
    let mut terminating = volume();
    terminating.metadata.deletion_timestamp = Some(hours(0));
    let objects = [Object::PersistentVolume(Arc::new(terminating)), claim()];
    assert_eq!(titles(&Contents::of(&objects, Extent::Volumes, "")), [["claim shop/data"]]);
    assert!(Contents::of(&objects[..1], Extent::Volumes, "").groups.is_empty());
}

#[test]
fn a_writable_path_is_saved_with_the_claims_of_its_pod_or_named_with_the_reason() {
    let of_project = json!({"labels": {PROJECT_LABEL: "shop"}});
    let all = Contents::of(&project(of_project.clone()), Extent::VolumesAndBinds, "");
    assert_eq!(titles(&all), [["claim shop/data", "bind mount /srv/uploads of shop on node a"]]);
    assert!(all.left_out.is_empty(), "{:?}", all.left_out);

    let skipped = json!({"labels": {PROJECT_LABEL: "shop"}, "annotations": {SKIP: "/uploads/"}});
    for (pod, extent, location, reason) in [
        (of_project.clone(), Extent::Volumes, "", "backup-bind-mounts"),
        (of_project, Extent::VolumesAndBinds, "/srv/uploads/backups", "it contains the backups"),
        (skipped, Extent::VolumesAndBinds, "", SKIP),
        (json!({}), Extent::VolumesAndBinds, "", "save it with other tools"),
    ] {
        let contents = Contents::of(&project(pod), extent, location);
        assert_eq!(titles(&contents), [["claim shop/data"]]);
        let texts: Vec<&String> = contents.left_out.iter().map(|left| &left.text).collect();
        assert!(matches!(texts[..], [text] if text.contains("/srv/uploads") && text.contains(reason)), "{texts:?}");
    }
}

#[test]
fn a_claim_in_a_directory_that_no_node_provisioned_is_missed_unless_it_is_skipped() {
    let local = json!({"local": {"path": "/srv/db"}});
    let skipped = saved(Kind::PersistentVolumeClaim, "data", json!({"metadata": {"annotations": {SKIP: "true"}}}));
    for (mut spec, claim, extent, is_missed) in [
        (local.clone(), claim(), Extent::Volumes, true),
        (json!({"hostPath": {"path": "/srv/db"}}), claim(), Extent::VolumesAndBinds, true),
        (local.clone(), skipped, Extent::Volumes, false),
        (local.clone(), saved(Kind::PersistentVolumeClaim, "other", json!({})), Extent::Volumes, false),
        (local, claim(), Extent::Objects, false),
        (json!({"local": {"path": "/srv/db"}, "accessModes": ["ReadOnlyMany"]}), claim(), Extent::Volumes, false),
        (json!({"hostPath": {"path": "/run/app"}}), claim(), Extent::Volumes, false),
        (json!({"nfs": {"server": "nas", "path": "/db"}}), claim(), Extent::Volumes, false),
    ] {
        spec["claimRef"] = json!({"name": "data", "namespace": "shop", "uid": "data"});
        let volume = saved(Kind::PersistentVolume, "v", json!({"spec": spec}));
        let contents = Contents::of(&[volume, claim], extent, "");
        let counts = [contents.unsupported.len(), contents.left_out.len()];
        assert_eq!(counts, [is_missed, !is_missed].map(usize::from), "{spec}");
    }
}

#[test]
fn a_backup_names_the_images_that_no_registry_has() {
    let id = format!("sha256:{}", "a".repeat(64));
    let pulled = format!("web@sha256:{}", "b".repeat(64));
    for (annotations, policy, is_named) in [
        (json!({IMAGE_ID: id, IMAGE_SOURCE: "web"}), "IfNotPresent", true),
        (json!({IMAGE_ID: id}), "IfNotPresent", true),
        (json!({}), "Never", true),
        (json!({IMAGE_ID: id, IMAGE_SOURCE: pulled}), "IfNotPresent", false),
        (json!({}), "IfNotPresent", false),
    ] {
        let spec = json!({"containers": [{"name": "main", "image": "web", "imagePullPolicy": policy}]});
        let pod = saved(Kind::Pod, "web", json!({"metadata": {"annotations": annotations}, "spec": spec}));
        let contents = Contents::of(&[pod], Extent::VolumesAndBinds, "");
        let texts: Vec<&str> = contents.left_out.iter().map(|left| left.text.as_str()).collect();
        let expected = is_named.then_some("image web: build it again, or keep it with `steer image save`");
        assert_eq!(texts, expected.as_slice(), "{annotations} {policy}");
    }
}

#[test]
fn an_image_that_several_namespaces_use_is_reported_once() {
    let pods = ["blog", "shop"].map(|namespace| {
        let spec = json!({"containers": [{"name": "main", "image": "web", "imagePullPolicy": "Never"}]});
        let pod = json!({"metadata": {"name": "web", "namespace": namespace}, "spec": spec});
        Object::from_value(Kind::Pod, pod).expect("a pod")
    });
    let contents = Contents::of(&pods, Extent::VolumesAndBinds, "");
    assert_eq!(contents.left_out.len(), 2, "a restore of either namespace reports it");
    assert_eq!(contents.left_out_texts(), ["image web: build it again, or keep it with `steer image save`"]);
}

#[test]
fn the_bind_mount_of_a_stopped_service_stays_in_the_backups_that_have_had_it() {
    let mut backup = RepositoryBackup::new("manual", hours(0), "");
    let stopped = [saved(Kind::StatefulSet, "web", json!({"spec": {"replicas": 0, "template": {"spec": writer()}}}))];
    let contents = |backup: &_| Contents::of(&stopped, Extent::VolumesAndBinds, "").with_stopped_binds(backup);
    assert_eq!((contents(&backup).groups.len(), contents(&backup).left_out.len()), (0, 1));
    let running = Contents::of(&project(json!({"labels": {PROJECT_LABEL: "shop"}})), Extent::VolumesAndBinds, "");
    backup.copies = running.items().map(|item| item.copy(&backup.name)).collect();
    assert_eq!(titles(&contents(&backup)), [["bind mount /srv/uploads of shop on node a"]]);
    assert!(contents(&backup).left_out.is_empty());
}

/// Returns the namespace `shop` after it has had each of these pods in turn.
fn namespace_after(pods: &[Value]) -> Object {
    let mut namespace = Object::from_value(Kind::Namespace, json!({"metadata": {"name": "shop"}})).expect("valid");
    for pod in pods {
        let pod = Pod::from_object(&saved(Kind::Pod, "pod", pod.clone())).cloned().expect("a pod");
        recorded_binds::update(namespace.meta_mut(), &[pod], &[]);
    }
    namespace
}

fn pod_of(service: &str, spec: &Value) -> Value {
    json!({"metadata": {"labels": {PROJECT_LABEL: "shop", SERVICE_LABEL: service}}, "spec": spec})
}

fn claim_of_project(project: &str) -> Object {
    saved(Kind::PersistentVolumeClaim, "data", json!({"metadata": {"labels": {PROJECT_LABEL: project}}}))
}

#[test]
fn a_bind_mount_is_saved_without_its_pod_for_as_long_as_the_project_has_a_claim_or_the_service() {
    let web = pod_of("web", &writer());
    let without_mounts = json!({"nodeName": "a"});
    let mut skipped = web.clone();
    skipped["metadata"]["annotations"] = json!({SKIP: "true"});
    let mut unscheduled = web.clone();
    unscheduled["spec"]["nodeName"] = json!("");
    let mut one_off = web.clone();
    one_off["metadata"]["ownerReferences"] = json!([{"kind": "Job", "name": "run", "uid": "run", "controller": true}]);
    let stopped = saved(Kind::StatefulSet, "web", json!({"spec": {"replicas": 0, "template": {"spec": writer()}}}));
    for (pods, rest, is_saved) in [
        (vec![web.clone()], claim_of_project("shop"), true),
        (vec![web.clone(), pod_of("db", &without_mounts)], claim_of_project("shop"), true),
        (vec![web.clone()], claim(), true),
        (vec![web.clone()], stopped, true),
        (vec![web.clone()], claim_of_project("other"), false),
        (vec![web.clone(), pod_of("web", &without_mounts)], claim_of_project("shop"), false),
        (vec![web, skipped], claim_of_project("shop"), false),
        (vec![unscheduled], claim_of_project("shop"), false),
        (vec![one_off], claim_of_project("shop"), false),
    ] {
        let contents = Contents::of(&[namespace_after(&pods), rest], Extent::VolumesAndBinds, "");
        let expected = is_saved.then_some("bind mount /srv/uploads of shop on node a");
        assert_eq!(titles(&contents).concat(), expected.as_slice(), "{pods:?}");
        assert!(contents.left_out.is_empty(), "{:?}", contents.left_out);
    }
}

#[test]
fn the_bind_mounts_of_a_job_are_recorded_unless_it_is_a_one_off_container() {
    let mut pod = pod_of("task", &writer());
    pod["metadata"]["ownerReferences"] = json!([{"kind": "Job", "name": "task", "uid": "task", "controller": true}]);
    let pods = [Pod::from_object(&saved(Kind::Pod, "pod", pod)).cloned().expect("a pod")];
    for (annotations, is_recorded) in [(json!({}), true), (json!({ONE_OFF: "web"}), false)] {
        let job = saved(Kind::Job, "task", json!({"metadata": {"annotations": annotations}}));
        let mut namespace = namespace_after(&[]);
        recorded_binds::update(namespace.meta_mut(), &pods, &[Job::from_object(&job).cloned().expect("a Job")]);
        assert_eq!(namespace.meta().annotations.contains_key(recorded_binds::BIND_MOUNTS), is_recorded);
    }
}

#[test]
fn the_bind_mount_of_a_removed_service_is_restored_with_its_namespace_but_not_with_a_copy() {
    let all = vec![namespace_after(&[pod_of("web", &writer())]), claim_of_project("shop")];
    let mut backup = RepositoryBackup::new("manual", hours(0), "");
    backup.copies = Contents::of(&all, Extent::VolumesAndBinds, "").items().map(|it| it.copy(&backup.name)).collect();
    let plan = plan_of("shop", &json!({}), &backup, all.clone(), None).expect("planned");
    assert_eq!(plan.fills.len(), 1);
    assert!(plan.namespace.meta().annotations.contains_key(recorded_binds::BIND_MOUNTS));
    let copy = plan_of("shop", &json!({}), &backup, all, Some("trial")).expect("planned");
    assert!(copy.fills.is_empty() && copy.namespace.meta().annotations.is_empty());
}

#[test]
fn the_restore_of_a_namespace_lists_the_roles_of_grants() {
    let binding =
        |name| json!({"apiVersion": "rbac.authorization.k8s.io/v1", "metadata": {"name": name, "namespace": "shop"}});
    let bindings = ["steersman-access:ann", "other"].map(|name| ROLE_BINDING.object(binding(name)).expect("valid"));
    let backup = RepositoryBackup::new("manual", hours(0), "");
    let warnings = plan_of("shop", &json!({}), &backup, bindings.into(), None).expect("planned").warnings;
    let command = "`steer delete rolebinding steersman-access:ann -n shop`";
    assert!(matches!(&warnings[..], [warning] if warning.contains(command)), "{warnings:?}");
}

#[test]
fn a_complete_on_demand_backup_ends_the_reports_of_incomplete_ones() {
    let mut health = Health::default();
    let trouble = ServerTrouble { reason: PARTIAL.into(), message: "scheduled".into(), until: hours(24) };
    health.set_trouble("a", PARTIAL, Some(trouble), hours(0));
    let scheduled = health.clone();
    health.add_on_demand_backup(Some("the node is down"), hours(1));
    assert_eq!(health.servers.len(), 2);
    health.clear_on_demand_gaps(hours(2));
    assert_eq!(health, scheduled);
    health.add_on_demand_backup(None, hours(3));
    assert_eq!(health, Health::default());
}

#[test]
fn the_restore_of_a_cluster_replaces_only_volumes_and_only_on_request() {
    let objects = project(json!({"labels": {PROJECT_LABEL: "shop"}}));
    let mut backup = RepositoryBackup::new("manual", hours(0), "");
    assert_eq!(ClusterPlan::of(&backup, &objects, Files::Missing).warnings.len(), 2, "it names what it lacks");
    backup.copies =
        Contents::of(&objects, Extent::VolumesAndBinds, "").items().map(|it| it.copy(&backup.name)).collect();
    let stages = |files| ClusterPlan::of(&backup, &objects, files).fills.iter().map(|it| it.stage).collect::<Vec<_>>();
    assert_eq!(stages(Files::OwnReplaced), [FillStage::Staged, FillStage::IfMissing]);
    let mut later = RepositoryBackup::new("after-change", hours(1), "");
    later.copies.clone_from(&backup.copies);
    let borrowed = ClusterPlan::of(&later, &objects, Files::OwnReplaced).fills;
    assert_eq!(borrowed.iter().map(|it| it.stage).collect::<Vec<_>>(), [FillStage::IfMissing; 2]);
    assert_eq!(stages(Files::Untouched), []);
    assert_eq!(stages(Files::Missing), [FillStage::IfMissing, FillStage::IfMissing]);
    assert_eq!(stages(Files::Replaced), [FillStage::Staged, FillStage::IfMissing]);
}

#[test]
fn pods_wait_for_a_bind_mount_that_the_backup_lacks() {
    let objects = project(json!({"labels": {PROJECT_LABEL: "shop"}}));
    let backup = RepositoryBackup::new("manual", hours(0), "");
    let holds = |fills: &[PlannedFill]| fills.iter().filter(|it| it.fill.lacks_archive()).count();
    for (files, expected) in [(Files::Missing, 1), (Files::OwnReplaced, 1), (Files::Replaced, 1), (Files::Untouched, 0)]
    {
        assert_eq!(holds(&ClusterPlan::of(&backup, &objects, files).fills), expected, "{files:?}");
    }
    let removed = [namespace_after(&[pod_of("web", &writer())]), claim_of_project("shop")];
    assert_eq!(holds(&ClusterPlan::of(&backup, &removed, Files::Missing).fills), 0);

    let held = |present: Present| holds(&plan_into(present, &backup, objects.clone()).fills);
    assert_eq!(held(Present::default()), 1);
    assert_eq!(held(Present { has_files: [(name_of("a", "/srv/uploads"), true)].into(), ..Present::default() }), 0);
    assert_eq!(held(Present { objects: [Key::new(Kind::Pod, "shop", "web")].into(), ..Present::default() }), 0);
}

#[test]
fn a_restore_fails_if_it_changes_nothing_or_keeps_a_claim_that_has_started_over() {
    let settings = saved(Kind::ConfigMap, "settings", json!({}));
    let all = vec![Object::PersistentVolume(Arc::new(volume())), claim(), settings.clone()];
    let mut backup = RepositoryBackup::new("manual", hours(0), "");
    backup.copies.push(VolumeCopy::new("v", &backup.name));
    for (volume_name, has_settings, lacks_images, expected) in [
        ("v", true, false, Some("nothing was restored")),
        ("v", false, false, None),
        ("v", true, true, None),
        ("pvc-data", false, false, Some("claim shop/data was not restored")),
        ("pvc-of-an-interrupted-restore", false, false, None),
    ] {
        let claim = json!({"metadata": {"name": "data", "uid": "data"}, "spec": {"volumeName": volume_name}});
        let present = Present {
            claims: [("data".into(), Arc::new(serde_json::from_value(claim).expect("a claim")))].into(),
            volumes: [(volume_name.into(), Arc::new(volume()))].into(),
            objects: has_settings.then(|| settings.key()).into_iter().collect(),
            lacks_images,
            ..Present::default()
        };
        let shortfall = plan_into(present, &backup, all.clone()).shortfall;
        assert_eq!(shortfall.as_deref().and_then(|text| text.split(',').next()), expected, "{volume_name}");
        assert!(shortfall.is_none_or(|text| text.contains(&format!("{} -n shop --replace`", backup.name))));
    }
}

#[test]
fn a_start_with_a_backup_notices_that_the_data_directory_has_another_cluster() {
    // Each letter is the cluster of one backup, and the data directory has the cluster `a`.
    for (clusters, named, expected) in [
        ("", None, None),
        ("aa", None, None),
        ("bb", None, Some(1)),
        ("bba", None, Some(1)),
        ("aab", None, None),
        ("bab", None, None),
        ("bab", Some(0), Some(0)),
        ("ba", Some(1), None),
    ] {
        let of_cluster = |(hour, letter): (i64, char)| RepositoryBackup::new("daily", hours(hour), &letter.to_string());
        let backups: Vec<_> = (0..).zip(clusters.chars()).map(of_cluster).collect();
        let name = named.map_or("latest", |index: usize| backups[index].name.as_str());
        assert_eq!(of_other_cluster(&backups, "a", name), expected.map(|index: usize| &backups[index]), "{clusters}");
    }
}

/// Plans the restore of the namespace `shop`, into a cluster that still has the node `a`.
fn plan_into(mut present: Present, backup: &RepositoryBackup, mut all: Vec<Object>) -> Plan {
    all.push(namespace_after(&[]));
    present.nodes.insert("a".into(), Arc::default());
    let request = RestoreRequest { namespace: "shop".into(), ..RestoreRequest::default() };
    Plan::new(&Selected::of(backup, all, &request).expect("selected"), &present, &Uid::default).expect("planned")
}

#[test]
fn a_copy_of_a_namespace_starts_no_second_writer() {
    let workloads = [
        saved(Kind::Deployment, "web", json!({"spec": {"replicas": 2, "template": {"spec": writer()}}})),
        saved(Kind::DaemonSet, "each", json!({"spec": {"template": {"spec": writer()}}})),
    ];
    let replicas = |planned: &objects::Objects| -> Vec<Value> {
        let as_json = |new: &objects::NewObject| serde_json::from_slice::<Value>(&new.object.encode()).expect("JSON");
        planned.objects.iter().map(|new| as_json(new)["spec"]["replicas"].clone()).collect()
    };
    assert_eq!(replicas(&objects::plan(&workloads, "shop")), [json!(2), Value::Null]);
    let copy = objects::plan(&workloads, "shop-copy");
    assert_eq!(replicas(&copy), [json!(0)]);
    assert!(copy.warnings[0].starts_with("deployments.apps/web is scaled to 0"), "{:?}", copy.warnings);
    assert!(copy.warnings[1].contains("is left out, since it would write to /srv/uploads"), "{:?}", copy.warnings);
}

#[test]
fn a_copy_of_a_namespace_repeats_none_of_the_originals_work() {
    let all = [
        saved(Kind::CronJob, "bill", json!({})),
        saved(Kind::CronJob, "paused", json!({"spec": {"suspend": true}})),
        saved(Kind::Job, "import", json!({})),
        saved(Kind::Pod, "once", json!({"spec": {"restartPolicy": "Never"}})),
        saved(Kind::Pod, "server", json!({})),
    ];
    let suspended = |planned: &objects::Objects| {
        Vec::from_iter(planned.objects.iter().map(|new| json_of(&new.object)["spec"]["suspend"] == true))
    };
    assert_eq!(suspended(&objects::plan(&all, "shop")), [false, true, false, false, false]);
    let copy = objects::plan(&all, "trial");
    assert_eq!(suspended(&copy), [true, true, true, false]);
    let [bill, import, once] = &copy.warnings[..] else { panic!("{:?}", copy.warnings) };
    assert!(bill.contains(r#"`kubectl patch cronjobs.batch/bill -n trial -p '{"spec":{"suspend":false}}'`"#), "{bill}");
    assert!(import.contains("import is suspended") && once.contains("once is left out"));
}

#[test]
fn a_copy_of_a_namespace_gets_its_own_networks_and_cannot_reach_the_original() {
    let long = format!("network.steersman.io/{}", "n".repeat(63));
    let labels = json!({"network.steersman.io/company": "true", long: "true", "app": "web"});
    let expression = json!({"key": "network.steersman.io/company", "operator": "Exists"});
    let selector = json!({"matchLabels": labels, "matchExpressions": [expression]});
    let policy = json!({"apiVersion": "networking.k8s.io/v1", "metadata": {"name": "net", "namespace": "shop"},
        "spec": {"podSelector": selector}});
    let all = vec![
        NETWORK_POLICY.object(policy).expect("valid"),
        saved(Kind::Service, "web", json!({"metadata": {"annotations": {NETWORKS: "company"}}})),
        saved(Kind::Deployment, "web", json!({"spec": {"template": {"metadata": {"labels": labels}}}})),
    ];
    let backup = RepositoryBackup::new("manual", hours(0), "");
    let objects_in = |copy| {
        let plan = plan_of("shop", &json!({}), &backup, all.clone(), copy).expect("planned");
        Vec::from_iter(plan.objects.iter().map(|new| json_of(&new.object)))
    };
    assert_eq!(objects_in(None)[2]["spec"]["template"]["metadata"]["labels"], labels);

    let [isolation, policy, service, deployment] = &objects_in(Some("trial"))[..] else { panic!("four objects") };
    assert_eq!(isolation["metadata"]["annotations"][DENIED_NAMESPACE], "shop");
    assert!(service["metadata"]["annotations"][NETWORKS].is_null());
    let renamed = &deployment["spec"]["template"]["metadata"]["labels"];
    let own = "network.steersman.io/company-in-trial";
    assert!(renamed[own] == "true" && renamed["app"] == "web" && !renamed.to_string().contains("nnn"), "{renamed}");
    let selector = &policy["spec"]["podSelector"];
    assert!(selector["matchLabels"] == *renamed && selector["matchExpressions"][0]["key"] == own, "{selector}");
}

#[test]
fn objects_return_without_what_has_ended_unless_a_service_waits_for_it() {
    let owner = json!({"ownerReferences": [{"kind": "Service", "name": "db", "uid": "db", "controller": true}]});
    let job = json!({"selector": {"matchLabels": {JOB_CONTROLLER_UID: "old"}}});
    let finished = json!({"spec": job, "status": {"conditions": [{"type": "Complete", "status": "True"}]}});
    let waiting = json!({"metadata": {"annotations": {DEPENDS_ON: "job/migrate=completed"}}});
    let all = [
        saved(Kind::Deployment, "web", json!({"spec": {"template": waiting}})),
        saved(Kind::Secret, "password", json!({"metadata": owner})),
        saved(Kind::Service, "db", json!({"spec": {"clusterIP": "192.0.2.1"}})),
        saved(Kind::Pod, "db-0", json!({"metadata": owner})),
        saved(Kind::Job, "running", json!({"spec": job})),
        saved(Kind::Job, "finished", finished.clone()),
        saved(Kind::Job, "migrate", finished),
    ];
    let planned = objects::plan(&all, "shop").objects;
    let summary: Vec<_> =
        planned.iter().map(|new| (new.object.meta().name.as_str(), new.owners.len(), new.end.is_some())).collect();
    let expected =
        [("password", 1, false), ("db", 0, false), ("web", 0, false), ("running", 0, false), ("migrate", 0, true)];
    assert_eq!(summary, expected);
    let text: Vec<u8> = planned.iter().flat_map(|new| new.object.encode()).collect();
    let text = String::from_utf8(text).expect("JSON");
    assert!(!["192.0.2.1", JOB_CONTROLLER_UID, "ownerReferences"].iter().any(|old| text.contains(old)), "{text}");
}

/// Returns the result for the answers of the nodes `a`, `b` and `c`, of which a silent one is not ready.
fn search(states: [Option<PlaceState>; 3]) -> String {
    let answer = |(name, state)| {
        let node = json!({"metadata": {"name": name, "annotations": {VOLUMES_DIRECTORY: "/volumes"}}});
        Answer { node: Arc::new(serde_json::from_value::<Node>(node).expect("a node")), state }
    };
    let answers: Vec<Answer> = ["a", "b", "c"].into_iter().zip(states).map(answer).collect();
    let describe = |volume: &PersistentVolume| {
        let copies = Copies::of(volume).expect("a record");
        let standby = copies.standby_node().map_or("-", |node| node);
        format!("on {}, generation {}, standby {standby}", volume.made_by().expect("a node"), copies.generation)
    };
    match locate::find(&volume(), &answers, hours(0)) {
        Location::Moved(volume) => format!("moved {}", describe(&volume)),
        Location::Standby(volume) => format!("lost {}", describe(&volume)),
        other => format!("{other:?}"),
    }
}

#[test]
fn a_backup_fills_a_volume_only_if_no_node_has_anything_newer() {
    let nothing = Some(PlaceState::default());
    let files = |generation| Some(PlaceState { has_files: true, generation, standby: None });
    let standby = |generation, hour| {
        Some(PlaceState { standby: Some(StandbyMoment { generation, taken_at: hours(hour) }), ..PlaceState::default() })
    };
    for (states, expected) in [
        ([files(0), nothing, None], "Recorded"),
        ([nothing, standby(0, -1), None], "Backup"),
        ([None, nothing, nothing], r#"Unknown("a")"#),
        ([nothing, standby(0, 1), nothing], "lost on a, generation 0, standby b"),
        ([None, files(0), nothing], "moved on b, generation 1, standby -"),
        ([files(1), standby(2, 1), nothing], "moved on a, generation 2, standby b"),
        ([standby(1, 1), nothing, nothing], "lost on c, generation 1, standby a"),
        // After a promotion, the former node still has its directory.
        ([files(0), files(0), standby(1, 1)], "moved on b, generation 1, standby c"),
        ([files(0), files(0), nothing], "Recorded"),
    ] {
        assert_eq!(search(states), expected, "{states:?}");
    }
}

#[test]
fn a_standby_that_was_lost_with_the_server_is_made_again() {
    let mut guarded = volume();
    let standby = StandbyRecord { node: "b".into(), taken_at: Some(hours(0)), ..StandbyRecord::default() };
    Copies { standby: Some(standby), ..Copies::default() }.write_to(&mut guarded);
    let answer = |name: &str, has_files| {
        let node = serde_json::from_value::<Node>(json!({"metadata": {"name": name}})).expect("a node");
        Answer { node: Arc::new(node), state: Some(PlaceState { has_files, ..PlaceState::default() }) }
    };
    let found = locate::find(&guarded, &[answer("a", true), answer("b", false)], hours(0));
    let Location::Unprotected(corrected) = found else { panic!("{found:?}") };
    assert_eq!(Copies::of(&corrected).and_then(|copies| copies.standby).expect("it stays wanted").taken_at, None);
}

#[test]
fn a_missed_or_failed_backup_is_made_up_for_soon() {
    let twice_a_day = Cron::parse("0 */12 * * *").expect("a line");
    let mut timetable = Timetable::new(twice_a_day, hours(1));
    timetable.resume(hours(0), hours(1));
    assert_eq!(timetable.wait(hours(1)), Some(HOUR * 11));
    timetable.resume(hours(-12), hours(1));
    assert_eq!(timetable.wait(hours(1)), Some(Duration::from_secs(60)));
    timetable.record(hours(2), false);
    assert_eq!(timetable.wait(hours(2)), Some(Duration::from_secs(300)));
    timetable.record(hours(3), true);
    assert_eq!(timetable.wait(hours(3)), Some(HOUR * 9));
    assert_eq!(timetable.overdue_at(hours(0)), Some(hours(24)));
    let parts = [0, 1, 60].map(|checks| timetable.part_to_read(checks, hours(0))).map(|it| (it.number, it.count));
    assert_eq!(parts, [(1, 60), (2, 60), (1, 60)]);
}

#[test]
fn setting_the_clock_back_neither_delays_backups_nor_removes_the_new_one() {
    let year_before = hours(-365 * 24);
    for line in ["@hourly", "@every 1h"] {
        let mut timetable = Timetable::new(Cron::parse(line).expect("a line"), hours(0));
        assert!(timetable.wait(year_before).expect("it comes") <= HOUR, "{line}");
    }
    let backups = [year_before, hours(0), hours(1)].map(|time| RepositoryBackup::new("scheduled", time, ""));
    assert!(!expired(&backups, &BackupRetention::last(2), year_before).contains(&backups[0]));
}

/// Plans the restore of the namespace `name`, into a cluster whose only node is `b`.
fn plan_of(
    name: &str,
    labels: &Value,
    backup: &RepositoryBackup,
    mut all: Vec<Object>,
    copy: Option<&str>,
) -> Result<Plan, String> {
    all.push(
        Object::from_value(Kind::Namespace, json!({"metadata": {"name": name, "labels": labels}})).expect("valid"),
    );
    let request =
        RestoreRequest { namespace: name.into(), new_name: copy.map(Into::into), ..RestoreRequest::default() };
    let node = json!({"metadata": {"name": "b", "annotations": {VOLUMES_DIRECTORY: "/volumes"}},
        "status": {"conditions": [{"type": "Ready", "status": "True"}, {"type": POD_NETWORK, "status": "True"}]}});
    let nodes = [("b".into(), Arc::new(serde_json::from_value(node).expect("a node")))].into();
    let selected = Selected::of(backup, all, &request).map_err(|refusal| refusal.to_string())?;
    Plan::new(&selected, &Present { nodes, ..Present::default() }, &Uid::default).map_err(|refusal| refusal.to_string())
}

#[test]
fn releases_and_their_migrations_are_restored_as_finished() {
    let release = |name: &str, phase: &str| {
        let metadata = json!({"name": name, "namespace": "shop"});
        RELEASE
            .object(json!({"apiVersion": "steersman.io/v1", "metadata": metadata, "status": {"phase": phase}}))
            .expect("valid")
    };
    let migration = json!({"metadata": {"annotations": {WRITTEN_BY: "shop-1/uid"}},
        "status": {"conditions": [{"type": "Complete", "status": "True"}]}});
    let all = [release("shop-1", "Succeeded"), release("shop-2", "RollingOut"), saved(Kind::Job, "migrate", migration)];
    let phase_of = |new: &objects::NewObject| match new.end.as_ref().expect("held") {
        objects::FinalStatus::Job(_) => None,
        objects::FinalStatus::Release(status) => Some(status.phase),
    };
    let phases: Vec<_> = objects::plan(&all, "shop").objects.iter().map(phase_of).collect();
    assert_eq!(phases, [None, Some(Phase::Succeeded), Some(Phase::Failed)]);
}

#[test]
fn a_deleted_preview_is_restored_only_as_a_copy_which_gets_its_own_images() {
    let name = "shop-preview-pr";
    let labels = json!({PREVIEW_OF: "shop"});
    let mut backup = RepositoryBackup::new("scheduled", hours(0), "cluster");
    let pinned =
        pinned_name(&"web".parse().expect("a name"), name, &format!("sha256:{}", "a".repeat(64))).expect("pinned");
    backup.images.push(ImageCopy { namespace: name.into(), name: pinned.to_string().into(), ..ImageCopy::default() });
    assert!(plan_of(name, &labels, &backup, Vec::new(), None).expect_err("refused").contains("add --as NAME"));

    let copy = plan_of(name, &labels, &backup, Vec::new(), Some("trial")).expect("planned");
    assert!(copy.namespace.meta().labels.is_empty());
    assert!(copy.images.iter().all(|image| image.namespace == "trial"));
    assert!(copy.images[0].name.contains(":latest_trial_aaaa"), "{:?}", copy.images);
}

#[test]
fn a_service_follows_its_bind_mount_from_a_lost_node() {
    let labels = json!({"labels": {PROJECT_LABEL: "shop"}});
    let template = json!({"spec": {"nodeSelector": {"kubernetes.io/hostname": "a"}}});
    let mut set = saved(Kind::StatefulSet, "web", json!({"metadata": labels, "spec": {"template": template}}));
    let mut backup = RepositoryBackup::new("scheduled", hours(0), "cluster");
    let mut copy = VolumeCopy::new(&name_of("a", "/srv/uploads"), &backup.name);
    copy.bind = Some(Bind { node: "a".into(), path: "/srv/uploads".into(), namespace: "shop".into() });
    backup.copies.push(copy);
    let pod = saved(Kind::Pod, "web-0", json!({"metadata": labels, "spec": writer()}));
    let plan = plan_of("shop", &json!({}), &backup, vec![set.clone(), pod], None).expect("planned");
    objects::repin(&mut set, &plan.moved[&Key::new(Kind::StatefulSet, "shop", "web")]);
    assert_eq!(objects::pinned_node(&set).map(|node| node.as_str()), Some("b"));
}
