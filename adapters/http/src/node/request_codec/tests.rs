//! The bytes in these tests are those of release 0.1.5. They must not change while an upgrade from it is supported.

use super::*;
use std::net::{Ipv4Addr, SocketAddrV4};
use steersman_application::image_sharing::{ImageCommand, Search};
use steersman_application::network::trial::{Trial, TrialRequest};
use steersman_application::volume_jobs::{RoundKind, VolumeStep};
use steersman_domain::backups::Place;
use steersman_domain::container_action::{Action, ActionRequest};
use steersman_domain::inspection::Query;
use steersman_domain::pod_logs::{PageQuery, RunFilter};
use steersman_domain::ports::{HeldImage, Image, ImageBlob, ImageOrigin, TerminalSize};
use steersman_domain::volume_copies::Cleanup;
use steersman_driver::api::node_request::{InspectCommand, RunCommand, RunRequest, SentCommand, StandbyCommand};
use steersman_driver::api::saves::FilesCommand;

const TO_NODE: &str = r#""node":"n1","request":{"pod":"""#;
const TO_VOLUME: &str = r#""volume":"v","request":{"pod":"u""#;
const TO_POD: &str = r#""namespace":"d","name":"p","request":{"pod":"u""#;
const STDIN: &str = r#"{"stdin":true,"stdout":false,"stderr":false,"terminal":null}"#;
const STDOUT: &str = r#"{"stdin":false,"stdout":true,"stderr":false,"terminal":null}"#;
const BOTH: &str = r#"{"stdin":true,"stdout":true,"stderr":false,"terminal":null}"#;

fn frame(address: &str, target: &str) -> String {
    format!(r#"{{{address},"target":{target}}}}}"#)
}

fn exec_frame(address: &str, container: &str, command: &[&str], stdio: &str) -> String {
    let command = serde_json::to_string(command).unwrap();
    frame(address, &format!(r#"{{"Exec":{{"container":"{container}","command":{command},"stdio":{stdio}}}}}"#))
}

fn decode(bytes: &str) -> Option<NodeRequest> {
    serde_json::from_str::<Open>(bytes).unwrap().into_node_request()
}

#[track_caller]
fn pin(request: NodeRequest, bytes: &str) {
    assert_eq!(serde_json::to_string(&Open::from_node_request("n1", &request).unwrap()).unwrap(), bytes);
    assert_eq!(decode(bytes), Some(request));
}

fn in_pod(target: StreamTarget) -> NodeRequest {
    NodeRequest::Pod { key: Key::new(Kind::Pod, "d", "p"), stream: StreamRequest { pod: "u".into(), target } }
}

fn exec(container: &str, command: &[&str]) -> NodeRequest {
    let command = command.iter().map(|word| (*word).to_owned()).collect();
    in_pod(StreamTarget::Exec { container: container.into(), command, stdio: DUPLEX })
}

fn volume() -> VolumeId {
    VolumeId { name: "v".into(), uid: "u".into() }
}

#[test]
fn streams_into_pods_keep_their_bytes() {
    pin(
        exec("web", &["ls", "/"]),
        concat!(
            r#"{"namespace":"d","name":"p","request":{"pod":"u","target":{"Exec":{"container":"web","#,
            r#""command":["ls","/"],"stdio":{"stdin":true,"stdout":true,"stderr":false,"terminal":null}}}}}"#
        ),
    );
    let stdio = StdioOptions { terminal: Some(TerminalSize { width: 80, height: 24 }), ..DUPLEX };
    let attach = concat!(
        r#"{"Attach":{"container":"web","#,
        r#""stdio":{"stdin":true,"stdout":true,"stderr":false,"terminal":{"width":80,"height":24}}}}"#
    );
    pin(in_pod(StreamTarget::Attach { container: "web".into(), stdio }), &frame(TO_POD, attach));
    pin(in_pod(StreamTarget::Port(80)), &frame(TO_POD, r#"{"Port":80}"#));
    let request = Box::new(ActionRequest::new("web".into(), Action::Signal("HUP".into()), None));
    let json = r#"{"action":{"signal":"HUP"},"container":"web","userRefusal":null}"#;
    let bytes = exec_frame(TO_POD, "steersman.io/action", &[json], STDOUT);
    pin(in_pod(StreamTarget::Action { request, stdio: OUTPUT }), &bytes);
}

#[test]
fn file_requests_keep_their_bytes() {
    let place = || Place::Volume("v".into());
    for (command, json) in [
        (FilesCommand::Look(place()), r#"{"Look":{"Volume":"v"}}"#),
        (FilesCommand::Measure(vec![Place::Host("/srv".into())]), r#"{"Measure":[{"Host":"/srv"}]}"#),
        (FilesCommand::Save(vec![place()]), r#"{"Save":[{"Volume":"v"}]}"#),
        (FilesCommand::Unpack(place()), r#"{"Unpack":{"Volume":"v"}}"#),
        (FilesCommand::Swap(place()), r#"{"Swap":{"Volume":"v"}}"#),
        (FilesCommand::Discard(place()), r#"{"Discard":{"Volume":"v"}}"#),
    ] {
        let request = NodeRequest::Files(command);
        // A server that forwards a client's request asks for other standard streams.
        let forwarded = r#"{"stdin":false,"stdout":true,"stderr":true,"terminal":null}"#;
        assert_eq!(decode(&exec_frame(TO_NODE, "", &["files", json], forwarded)).as_ref(), Some(&request));
        pin(request, &exec_frame(TO_NODE, "", &["files", json], BOTH));
    }
}

#[test]
fn diagnostic_requests_keep_their_bytes() {
    let page = concat!(
        r#"{"namespace":"u","request":{"Page":{"node":"","pod":"","position":null,"#,
        r#""run":{"attempt":0,"container":"","uid":""},"since":null,"tail":null,"timestamps":false,"until":null}}}"#
    );
    let list = r#"{"namespace":"u","request":{"List":{"owner":"","pod":"","since":null}}}"#;
    for (request, json) in
        [(RunRequest::List(RunFilter::default()), list), (RunRequest::Page(PageQuery::default()), page)]
    {
        let command = RunCommand { namespace: "u".into(), request };
        pin(NodeRequest::Logs(command), &exec_frame(TO_NODE, "", &["logs", json], BOTH));
    }
    let query = Query { container: "web".into(), paths: vec!["/app".into()] };
    let json = r#"{"pod":"u","query":{"container":"web","paths":["/app"]}}"#;
    let command = InspectCommand { pod: "u".into(), query };
    pin(NodeRequest::Inspect(command), &exec_frame(TO_NODE, "", &["inspect", json], BOTH));
    let trials = vec![Trial::FromHost(SocketAddrV4::new(Ipv4Addr::new(192, 0, 2, 1), 80))];
    let json = r#"{"pod":null,"trials":[{"FromHost":"192.0.2.1:80"}]}"#;
    pin(NodeRequest::Trials(TrialRequest::new(None, trials)), &exec_frame(TO_NODE, "", &[json], STDOUT));
}

#[test]
fn requests_about_uploaded_images_keep_their_bytes() {
    let image = Image { name: "i".into(), id: "a".into(), digest: "b".into(), size_bytes: 1, is_loaded: true };
    let image = HeldImage::new(image, Vec::new(), ImageOrigin::default());
    let with_image = |variant: &str| {
        let held = concat!(
            r#"{"blobs":[],"image":{"digest":"b","id":"a","is_loaded":true,"name":"i","size_bytes":1},"#,
            r#""origin":{"audience":"Unknown","copied_from":null,"loaded_at":null}}"#
        );
        format!(r#"{{"{variant}":{{"image":{held}}}}}"#)
    };
    let blob = ImageBlob::new("b", 1);
    for (command, json) in [
        (SentCommand::Namespaces, r#""Namespaces""#.to_owned()),
        (SentCommand::List { namespace: "d".into() }, r#"{"List":{"namespace":"d"}}"#.to_owned()),
        (SentCommand::Details { image: image.clone() }, with_image("Details")),
        (
            SentCommand::Begin { namespace: "d".into(), blobs: vec![blob.clone()], quota: 2 },
            r#"{"Begin":{"blobs":[{"digest":"b","size":1}],"namespace":"d","quota":2}}"#.to_owned(),
        ),
        (
            SentCommand::Write { namespace: "d".into(), blob, offset: 0 },
            r#"{"Write":{"blob":{"digest":"b","size":1},"namespace":"d","offset":0}}"#.to_owned(),
        ),
        (SentCommand::Finish { image: image.clone() }, with_image("Finish")),
        (SentCommand::Remove { image }, with_image("Remove")),
        // A 0.1.5 server relays this command, but a 0.1.5 node refuses it.
        (SentCommand::Lookup, r#""Lookup""#.to_owned()),
    ] {
        pin(NodeRequest::SentImage(command), &exec_frame(TO_NODE, "", &["sent-image", json.as_str()], BOTH));
    }
}

#[test]
fn requests_about_shared_images_keep_their_bytes() {
    for (command, json) in [
        (
            ImageCommand::Describe { image: "i".into(), secrets: vec!["d/s".into()] },
            r#"{"Describe":{"image":"i","secrets":["d/s"]}}"#,
        ),
        (
            ImageCommand::Send { image: "i".into(), secrets: Vec::new(), digest: "b".into() },
            r#"{"Send":{"digest":"b","image":"i","secrets":[]}}"#,
        ),
    ] {
        pin(NodeRequest::Image(command), &exec_frame(TO_NODE, "", &["image", json], STDOUT));
    }
    for (command, json) in [
        (ImageCommand::Offers { image: "i".into(), search: Search::All }, r#"{"Offers":{"image":"i","search":"All"}}"#),
        (
            ImageCommand::Fetch { image: "i".into(), node: "n2".into(), digest: "b".into(), is_optional: false },
            r#"{"Fetch":{"digest":"b","image":"i","is_optional":false,"node":"n2"}}"#,
        ),
    ] {
        let request = ImageRequest { pod: Key::new(Kind::Pod, "d", "p"), uid: "u".into(), command };
        let bytes = exec_frame(TO_POD, "", &["image", json], STDOUT);
        assert_eq!(serde_json::to_string(&Open::from_image_request(&request).unwrap()).unwrap(), bytes);
        assert_eq!(serde_json::from_str::<Open>(&bytes).unwrap().into_image_request(), Some(request));
    }
}

#[test]
fn volume_requests_keep_their_bytes() {
    let volumes = || vec![VolumeStep { volume: "v".into(), step: 3 }];
    for (command, json) in [
        (StandbyCommand::Receive { step: 3 }, r#"{"receive":{"step":3}}"#),
        (StandbyCommand::Connect { step: 3 }, r#"{"connect":{"step":3}}"#),
        (
            StandbyCommand::Send { volumes: volumes(), kind: RoundKind::Last, max_pause_millis: 5 },
            r#"{"send":{"kind":"last","maxPauseMillis":5,"volumes":[{"step":3,"volume":"v"}]}}"#,
        ),
        (
            StandbyCommand::Activate { volumes: volumes(), accepts_mixed_moments: true },
            r#"{"activate":{"acceptsMixedMoments":true,"volumes":[{"step":3,"volume":"v"}]}}"#,
        ),
        (StandbyCommand::Tidy(Cleanup::RemoveStandby), r#"{"tidy":"removeStandby"}"#),
    ] {
        pin(NodeRequest::Standby(volume(), command), &exec_frame(TO_VOLUME, "", &["standby", json], BOTH));
    }
    pin(NodeRequest::RestoreVolume(volume()), &exec_frame(TO_VOLUME, "", &["restore"], STDIN));
}

#[test]
fn an_exec_in_a_pod_is_never_decoded_as_another_request() {
    let action = r#"{"action":"pause","container":"web","userRefusal":null}"#;
    let commands: [&[&str]; 6] = [
        &["restore"],
        &["files", r#"{"Look":{"Volume":"v"}}"#],
        &["standby", r#"{"tidy":"removeStandby"}"#],
        &["image", r#"{"Offers":{"image":"i","search":"All"}}"#],
        &[r#"{"pod":null,"trials":[]}"#],
        &[action],
    ];
    for command in commands {
        for container in ["web", ""] {
            pin(exec(container, command), &exec_frame(TO_POD, container, command, BOTH));
        }
    }
    assert!(steersman_domain::names::subdomain(ACTION_CONTAINER).is_err());
    assert!(Open::from_node_request("n1", &exec(ACTION_CONTAINER, &[action])).is_err());
}

#[test]
fn unknown_requests_do_not_decode() {
    for bytes in [
        exec_frame(TO_NODE, "", &["reboot", "{}"], BOTH),
        exec_frame(TO_NODE, "", &["files", r#"{"Shred":{"Volume":"v"}}"#], BOTH),
        exec_frame(TO_NODE, "", &["restore"], STDIN),
        exec_frame(TO_VOLUME, "", &["files", r#"{"Look":{"Volume":"v"}}"#], BOTH),
        exec_frame(TO_POD, ACTION_CONTAINER, &[r#"{"action":"reboot","container":"web"}"#], BOTH),
        frame(TO_NODE, r#"{"Port":80}"#),
    ] {
        assert_eq!(decode(&bytes), None, "{bytes}");
    }
}
