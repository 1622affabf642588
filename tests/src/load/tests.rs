use super::*;
use crate::wait::until;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};

const TIMEOUT: Duration = Duration::from_secs(10);
const OK_RESPONSE: &str = "HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\npod v1";

/// Starts a server. `respond` gets the number of the connection and of the request, and returns the
/// text to send. `None`, or a text that ends with NUL, closes the connection.
fn server(respond: impl Fn(usize, usize) -> Option<String> + Send + Sync + 'static) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("bind");
    let address = listener.local_addr().expect("address");
    let respond = Arc::new(respond);
    std::thread::spawn(move || {
        for (number, stream) in listener.incoming().flatten().enumerate() {
            let respond = Arc::clone(&respond);
            std::thread::spawn(move || serve(stream, |request| respond(number, request)));
        }
    });
    address
}

fn serve(mut stream: TcpStream, respond: impl Fn(usize) -> Option<String>) {
    let mut lines = BufReader::new(stream.try_clone().expect("clone")).lines();
    for request in 0.. {
        // Reads the request headers; these requests have no body.
        if !lines.by_ref().map_while(Result::ok).any(|line| line.is_empty()) {
            return;
        }
        let Some(text) = respond(request) else { break };
        let sent = stream.write_all(text.trim_end_matches('\0').as_bytes());
        if sent.is_err() || text.ends_with('\0') {
            break;
        }
    }
    let _closed = stream.shutdown(Shutdown::Both);
}

fn run(address: SocketAddr, keep_alive: bool, requests: u64) -> Report {
    let load = Load::start(address, LoadConfig { clients: 2, keep_alive, pause: Duration::from_millis(1) });
    until(TIMEOUT, "requests are answered", || load.succeeded() >= requests, || format!("{}", load.succeeded()));
    load.stop()
}

#[test]
fn responses_are_counted_by_their_first_line() {
    for keep_alive in [false, true] {
        let report = run(server(|_, _| Some(OK_RESPONSE.to_owned())), keep_alive, 20);
        assert_eq!(report.lost, [], "keep_alive {keep_alive}");
        assert_eq!(report.lines, BTreeMap::from([("pod v1".to_owned(), report.succeeded)]));
    }
}

#[test]
fn connections_are_reused_only_with_keep_alive() {
    let connections = Arc::new(AtomicU64::new(0));
    for (keep_alive, all_new) in [(false, true), (true, false)] {
        connections.store(0, Ordering::Relaxed);
        let seen = Arc::clone(&connections);
        let address = server(move |number, _| {
            seen.fetch_max(number as u64 + 1, Ordering::Relaxed);
            Some(OK_RESPONSE.to_owned())
        });
        let report = run(address, keep_alive, 20);
        let opened = connections.load(Ordering::Relaxed);
        assert_eq!(opened == report.succeeded, all_new, "{opened} connections for {report}");
        assert!(all_new || opened == 2, "{opened} connections for two clients");
    }
}

#[test]
fn every_body_is_read() {
    for head in [
        "HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\nbody",
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nb\r\n3;x=y\r\nody\r\n0\r\n\r\n",
        "HTTP/1.1 200 OK\r\n\r\nbody\0",
    ] {
        assert_eq!(fetch(server(move |_, _| Some(head.to_owned()))), Ok("body".to_owned()), "{head:?}");
    }
}

#[test]
fn a_request_is_lost_in_its_phase() {
    let closed = TcpListener::bind("127.0.0.1:0").expect("bind").local_addr().expect("address");
    assert_eq!(fetch(closed).expect_err("refused").0, Phase::Connect);
    for (text, phase) in [
        (None, Phase::Response),
        (Some("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf\0"), Phase::Response),
        (Some("HTTP/1.1 200 OK\r\nContent-Le\0"), Phase::Response),
        (Some("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhal\0"), Phase::Response),
        (Some("HTTP/1.1 200 OK\r\nContent-Length: many\r\n\r\n\0"), Phase::Response),
        (Some("SSH-2.0\r\n\0"), Phase::Response),
        (Some("HTTP/1.1 503 Busy\r\nContent-Length: 4\r\n\r\nbusy"), Phase::Refused),
    ] {
        let lost = fetch(server(move |_, _| text.map(str::to_owned))).expect_err("lost");
        assert_eq!(lost.0, phase, "{text:?}: {}", lost.1);
    }
}

#[test]
fn a_load_counts_interrupted_requests_and_continues() {
    let report = run(server(|number, _| (number % 5 != 4).then(|| OK_RESPONSE.to_owned())), false, 40);
    assert!(report.lost_in(Phase::Response) >= 8, "{report}");
    assert_eq!(report.lost_in(Phase::Response), report.lost.len(), "{report}");
}

#[test]
fn closing_an_idle_connection_loses_no_request() {
    let report =
        run(server(|_, request| Some(format!("{OK_RESPONSE}{}", if request == 2 { "\0" } else { "" }))), true, 60);
    // The close may cross the next request, which is then lost and reported. This is rare on
    // loopback.
    assert!(report.lost.len() < 10, "{report}");
    let polite = OK_RESPONSE.replace("OK\r\n", "OK\r\nConnection: close\r\n");
    let report = run(
        server(move |_, request| Some(if request == 2 { polite.clone() } else { OK_RESPONSE.to_owned() })),
        true,
        60,
    );
    assert_eq!(report.lost, [], "a server that asks to close loses nothing");
}
