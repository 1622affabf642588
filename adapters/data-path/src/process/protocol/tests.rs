//! The lines in these tests are those of release 0.1.2. They must never change.

use super::*;
use serde::de::DeserializeOwned;

const POD: &str = concat!(
    r#"{"apiVersion":"v1","kind":"Pod","metadata":{"name":"web","namespace":"shop","resourceVersion":"7"},"#,
    r#""spec":{"restartPolicy":"Always"},"status":{"phase":"Pending"}}"#,
);

/// Checks that a message is written as a line, and that reading the line loses nothing. Returns what was read.
#[track_caller]
fn assert_line<T: Serialize + DeserializeOwned>(message: &T, line: &str) -> T {
    assert_eq!(serde_json::to_string(message).expect("a message encodes"), line);
    let read: T = serde_json::from_str(line).expect("a released line decodes");
    assert_eq!(serde_json::to_string(&read).expect("a message encodes"), line);
    read
}

fn pod() -> Object {
    Object::decode(Kind::Pod, POD.as_bytes()).expect("a pod")
}

fn stored_pod() -> Arc<Stored> {
    Arc::new(Stored::new(pod().key(), Revision(7), pod()))
}

#[test]
fn calls_have_the_released_bytes() {
    let uid = Uid("u1".into());
    let drain = Drain { pod: uid.clone(), deadline: Duration::from_millis(1500) };
    assert_line(&Call::EndpointDown(uid.clone()), r#"{"EndpointDown":"u1"}"#);
    assert_line(&Call::EndpointUp(uid), r#"{"EndpointUp":"u1"}"#);
    assert_line(&Call::Drain(drain.clone()), r#"{"Drain":["u1",{"secs":1,"nanos":500000000}]}"#);
    assert_line(&Call::DrainRequests(drain), r#"{"DrainRequests":["u1",{"secs":1,"nanos":500000000}]}"#);
    let attach = Attach { pod: serde_json::from_str(POD).expect("a pod"), address: Ipv4Addr::new(10, 216, 0, 2) };
    assert_line(&Call::Attach(attach), &format!(r#"{{"Attach":[{POD},"10.216.0.2"]}}"#));
    assert_line(&Call::Metrics, r#""Metrics""#);
    assert_line(&Call::Retire, r#""Retire""#);
    assert_line(&Call::Stop, r#""Stop""#);
    assert_line(&Call::Ping, r#""Ping""#);
}

#[test]
fn a_failure_to_attach_has_the_released_bytes() {
    let failed: Result<(), AttachError> = Err(AttachError("no router".into()));
    assert_eq!(assert_line(&failed, r#"{"Err":"no router"}"#).expect_err("a failure").to_string(), "no router");
}

#[test]
fn lists_and_watches_have_the_released_bytes() {
    let on_node = FieldRequirement { path: "spec.nodeName".into(), value: "a".into(), equal: true };
    let scope = Scope { namespace: Some("shop".into()), ..Scope::kind(Kind::Pod) };
    let selection = Selection { scope, fields: FieldSelector(vec![on_node]), ..Selection::default() };
    let list = Request::List(Selected::of(&selection).expect("one kind, no labels"));
    let Request::List(read) = assert_line(&list, r#"{"List":[24,"shop",[["spec.nodeName","a",true]]]}"#) else {
        panic!("another request was read");
    };
    assert_eq!(read.into_selection(), selection);

    let everywhere = Selection { scope: Scope::kind(Kind::Pod), ..Selection::default() };
    let watch = Watch { selected: Selected::of(&everywhere).expect("one kind, no labels"), after: Revision(7) };
    assert_line(&Request::Watch(watch), r#"{"Watch":[[24,null,[]],"7"]}"#);
}

#[test]
fn writes_have_the_released_bytes() {
    let write = || ObjectWrite { object: EncodedObject::of(&pod()), field_manager: "proxy".into() };
    assert_line(&Request::Create(write()), &format!(r#"{{"Create":[[24,{POD}],"proxy"]}}"#));
    assert_line(&Request::UpdateStatus(write()), &format!(r#"{{"UpdateStatus":[[24,{POD}],"proxy"]}}"#));
    let read = assert_line(&Response::Ok(EncodedObject::of(&pod())), &format!(r#"{{"Ok":[24,{POD}]}}"#));
    assert_eq!(read.expect("no failure").decode(), Ok(pod()));
}

#[test]
fn reports_have_the_released_bytes() {
    let mut labels = Map::new();
    labels.insert("code", "200".into());
    let about = Some(("Service".into(), "web".into()));
    let series = Series { namespace: "shop".into(), metric: "requests".into(), about, labels };
    let report = MetricReport { series, milli: 2500, window: Duration::from_secs(10) };
    let request = Request::Report(vec![Sample::of(report.clone()).expect("the metric describes an object")]);
    let line = r#"{"Report":[[["shop","Service","web","requests"],{"code":"200"},2500,{"secs":10,"nanos":0}]]}"#;
    let Request::Report(mut read) = assert_line(&request, line) else { panic!("another request was read") };
    assert_eq!(read.remove(0).into_report(), report);
    assert_eq!(assert_line(&Response::Ok(()), r#"{"Ok":null}"#), Ok(()));
}

#[test]
fn monitors_have_the_released_bytes() {
    assert_line(&Request::Monitor(Monitor { node: "a".into(), peer: None }), r#"{"Monitor":["a",null]}"#);
    let peer = Some(CertifiedUser { user: "ann".into(), groups: vec!["ops".into()] });
    assert_line(&Request::Monitor(Monitor { node: "a".into(), peer }), r#"{"Monitor":["a",["ann",["ops"]]]}"#);
}

#[test]
fn pages_and_changes_have_the_released_bytes() {
    let page = ListPage { items: vec![stored_pod()], revision: Revision(9), remaining: 0 };
    let read = assert_line(&Response::Ok(Listed::of(&page)), &format!(r#"{{"Ok":["9",[[24,{POD}]]]}}"#));
    let read = read.expect("no failure").decode().expect("a pod");
    assert_eq!(read.revision, Revision(9));
    assert_eq!(read.items[0].object, pod());

    let put = WatchEvent::of(&Change::Put { before: None, after: stored_pod() });
    let delete = WatchEvent::of(&Change::Delete { before: stored_pod(), last: stored_pod() });
    let line = format!(r#"{{"Ok":[[true,[24,{POD}]],[false,[24,{POD}]]]}}"#);
    let read = assert_line(&Response::Ok(vec![put, delete]), &line).expect("no failure");
    assert!(matches!(read[0].decode(), Ok(Change::Put { .. })));
    assert!(matches!(read[1].decode(), Ok(Change::Delete { .. })));
}

#[test]
fn failures_have_the_released_bytes() {
    let forbidden = Response::<()>::Err(Failure::Forbidden("no".into()));
    assert_eq!(assert_line(&forbidden, r#"{"Err":[true,"no"]}"#), forbidden);
    let unavailable = Response::<()>::Err(Failure::Unavailable("later".into()));
    assert_eq!(assert_line(&unavailable, r#"{"Err":[false,"later"]}"#), unavailable);
}

#[test]
fn only_a_missing_permission_arrives_as_forbidden() {
    let forbidden = ApiError::Forbidden { key: pod().key(), message: "no".into() };
    assert!(matches!(ApiError::from(Failure::from(forbidden)), ApiError::Forbidden { .. }));
    assert!(matches!(ApiError::from(Failure::from(ApiError::BadRequest("no".into()))), ApiError::Unavailable(_)));
}

#[test]
fn kinds_have_the_released_indexes() {
    let released = "Namespace Node RuntimeClass PriorityClass StorageClass PersistentVolume ResourceQuota \
        LimitRange ServiceAccount ConfigMap Secret PersistentVolumeClaim Service Endpoints \
        EndpointSlice Deployment ReplicaSet PodDisruptionBudget ControllerRevision DaemonSet \
        StatefulSet CronJob HorizontalPodAutoscaler Job Pod Event Lease NodeLedger QuotaLedger \
        AddressLedger";
    for (index, name) in released.split(' ').enumerate() {
        let read: IndexedKind = serde_json::from_str(&index.to_string()).expect("a released index");
        assert_eq!(StoredKey::stored_kind(read.0).info().kind, name);
        assert_eq!(usize::from(read), index);
    }
    assert!(serde_json::from_str::<IndexedKind>(&Kind::ALL.len().to_string()).is_err());
}
