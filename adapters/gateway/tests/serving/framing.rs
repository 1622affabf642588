//! Where messages begin and end. In most of these tests, the test itself plays the pod.

use crate::{OK, SHORT, Site, get, read_until, response, target, within};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Empty};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use steersman_application::gateway::{ExternalAuth, Filter, HeaderChanges};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

const CHUNKED: &str = "HTTP/1.1 200 OK\r\ntransfer-encoding: Chunked\r\n\r\n";
const END_OF_HEAD: &str = "\r\n\r\n";
/// The sizes of the parts in which a message is written.
const PART_BYTES: [usize; 3] = [1, 7, WHOLE];
const WHOLE: usize = usize::MAX;

/// What [`Script::fetch`] returns if the gateway refuses the head of a response.
const BAD_GATEWAY: &str = "502 the request to the backend failed\n";
/// What [`Script::fetch`] returns if the client can tell that its response is incomplete.
const CUT: &str = "cut";

/// A site whose only pod is played by the test.
struct Script {
    site: Site,
    listener: TcpListener,
}

/// Writes a text in parts, and lets the gateway read each part. It stops if the gateway closes the connection.
async fn write_in_parts(stream: &mut TcpStream, text: &str, part_bytes: usize) {
    stream.set_nodelay(true).unwrap();
    for part in text.as_bytes().chunks(part_bytes) {
        if within(stream.write_all(part)).await.is_err() {
            return;
        }
        tokio::task::yield_now().await;
    }
}

impl Script {
    async fn start(net: u8) -> Self {
        let site = Site::with_pods(net, &[3]).await;
        let listener = TcpListener::bind(site.address(3)).await.unwrap();
        Script { site, listener }
    }

    /// Accepts a connection of the gateway. Returns it with the head of its first request.
    async fn accept(&self) -> (TcpStream, String) {
        let (mut pod, _) = within(self.listener.accept()).await.unwrap();
        let head = read_until(&mut pod, END_OF_HEAD).await;
        (pod, head)
    }

    /// Returns the status, the body and the trailers that a client gets.
    async fn fetch(&self, method: &str) -> String {
        let (mut sender, connection) = http1::handshake(TokioIo::new(self.site.send("").await)).await.unwrap();
        tokio::spawn(connection);
        let request = http::Request::builder().method(method).header("host", "a").header("te", "trailers");
        let request = request.body(Empty::<Bytes>::new()).unwrap();
        let Ok(response) = within(sender.send_request(request)).await else { return CUT.to_owned() };
        let status = response.status().as_u16();
        let Ok(body) = within(response.into_body().collect()).await else { return CUT.to_owned() };
        let trailers = body.trailers().map(|trailers| format!(" {trailers:?}")).unwrap_or_default();
        format!("{status} {}{trailers}", str::from_utf8(&body.to_bytes()).unwrap())
    }

    /// Answers a request, and keeps the connection open. Returns what the client gets, and the pod's connection.
    async fn reply(&self, method: &str, reply: &str, part_bytes: usize) -> (String, TcpStream) {
        tokio::join!(self.fetch(method), async {
            let (mut pod, _) = self.accept().await;
            write_in_parts(&mut pod, reply, part_bytes).await;
            pod
        })
    }

    /// Answers a request, and closes the connection. Returns what the client gets.
    async fn reply_and_close(&self, reply: &str) -> String {
        let (fetched, ()) = tokio::join!(self.fetch("GET"), async {
            let (mut pod, _) = self.accept().await;
            write_in_parts(&mut pod, reply, 7).await;
        });
        fetched
    }

    /// Returns whether the request of the next client arrives on a connection. That client must get its own response.
    async fn is_reused(&self, mut pod: TcpStream) -> bool {
        let (fetched, is_reused) = tokio::join!(self.fetch("GET"), async {
            let is_reused = !read_until(&mut pod, END_OF_HEAD).await.is_empty();
            if !is_reused {
                pod = self.accept().await.0;
            }
            pod.write_all(b"HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: 4\r\n\r\nnext").await.unwrap();
            is_reused
        });
        assert_eq!(fetched, "200 next");
        is_reused
    }
}

fn with_header(message: &str, header: &str) -> String {
    message.replacen("\r\n", &format!("\r\n{header}\r\n"), 1)
}

#[tokio::test]
async fn responses_end_where_their_framing_says() {
    let script = Script::start(40).await;
    let interim = "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Hints\r\nlink: a\r\n\r\n";
    let two_lengths = "HTTP/1.1 200\r\ncontent-length: 2\r\nContent-Length: 2\r\n\r\n";
    for (method, reply, expected, is_reused) in [
        ("GET", OK.to_owned(), "200 ok", true),
        ("GET", format!("{interim}{OK}"), "200 ok", true),
        ("GET", format!("{two_lengths}ok"), "200 ok", true),
        ("GET", format!("{CHUNKED}2;a=b\r\nok\r\nA\r\n0123456789\r\n0\r\n\r\n"), "200 ok0123456789", true),
        (
            "GET",
            with_header(CHUNKED, "trailer: sum") + "2\r\nok\r\n0\r\nSum: 1\r\n\r\n",
            r#"200 ok {"sum": "1"}"#,
            true,
        ),
        // The chunks take precedence over a length (RFC 9112, 6.3).
        ("GET", with_header(CHUNKED, "content-length: 1") + "2\r\nok\r\n0\r\n\r\n", "200 ok", true),
        ("HEAD", "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n".to_owned(), "200 ", true),
        ("HEAD", two_lengths.to_owned(), "200 ", true),
        ("HEAD", CHUNKED.to_owned(), "200 ", true),
        ("GET", "HTTP/1.1 204 No Content\r\n\r\n".to_owned(), "204 ", true),
        ("GET", "HTTP/1.1 304 Not Modified\r\ncontent-length: 2\r\n\r\n".to_owned(), "304 ", true),
        // The next client must not get what follows.
        ("GET", OK.repeat(2), "200 ok", false),
        ("HEAD", OK.to_owned(), "200 ", false),
        ("GET", with_header(CHUNKED, "content-length: 99") + "2\r\nok\r\n0\r\n\r\n" + OK, "200 ok", false),
        ("GET", OK.replace("1.1", "1.0"), "200 ok", false),
        ("GET", with_header(OK, "connection: keep-alive").replace("1.1", "1.0"), "200 ok", false),
        ("GET", with_header(OK, "connection: a, Close"), "200 ok", false),
    ] {
        for part_bytes in PART_BYTES {
            let (fetched, pod) = script.reply(method, &reply, part_bytes).await;
            assert_eq!(fetched, expected, "{reply:?} in parts of {part_bytes}");
            assert_eq!(script.is_reused(pod).await, is_reused, "{reply:?} in parts of {part_bytes}");
        }
    }
    for reply in ["HTTP/1.1 200 OK\r\n\r\nok", OK] {
        assert_eq!(script.reply_and_close(reply).await, "200 ok");
    }
}

#[tokio::test]
async fn a_malformed_head_becomes_a_status_and_its_connection_is_closed() {
    let script = Script::start(41).await;
    let headers = [
        "content-length: 1\r\ncontent-length: 2",
        "content-length: 5, 5",
        "content-length: +1",
        "content-length: 99999999999999999999",
        "transfer-encoding: gzip",
        "transfer-encoding: gzip, chunked",
        "transfer-encoding: chunked\r\ntransfer-encoding: chunked",
        "a : b",
        "a: b\r\n c",
        &["a: b"; 101].join("\r\n"),
    ];
    let replies = headers.map(|header| format!("HTTP/1.1 200 OK\r\n{header}\r\n\r\n0\r\n\r\n"));
    for reply in replies.iter().map(String::as_str).chain(["SSH-2.0\r\n"]) {
        for part_bytes in PART_BYTES {
            let (fetched, pod) = script.reply("GET", reply, part_bytes).await;
            assert_eq!(fetched, BAD_GATEWAY, "{reply:?} in parts of {part_bytes}");
            assert!(!script.is_reused(pod).await, "{reply:?} in parts of {part_bytes}");
        }
    }
}

#[tokio::test]
async fn a_malformed_body_never_looks_complete_and_its_connection_is_closed() {
    let script = Script::start(42).await;
    for body in ["\r\n\r\n", "x\r\n", "10000000000000000\r\n", "1\r\nok\r\n0\r\n\r\n"] {
        for part_bytes in PART_BYTES {
            let (fetched, pod) = script.reply("GET", &format!("{CHUNKED}{body}"), part_bytes).await;
            assert_eq!(fetched, CUT, "{body:?} in parts of {part_bytes}");
            assert!(!script.is_reused(pod).await, "{body:?} in parts of {part_bytes}");
        }
    }
}

#[tokio::test]
async fn heads_chunk_extensions_and_trailers_have_a_limit() {
    let script = Script::start(43).await;
    let long = "a".repeat(100_000);
    for (reply, expected) in [
        (with_header(OK, &format!("a: {}", &long[..60 * 1024])), "200 ok"),
        (with_header(OK, &format!("a: {}", &long[..64 * 1024])), BAD_GATEWAY),
        (format!("HTTP/1.1 200 OK\r\na: {long}"), BAD_GATEWAY),
        (format!("{CHUNKED}1;{long}"), CUT),
        (format!("{CHUNKED}0\r\na: {long}"), CUT),
    ] {
        let (fetched, pod) = script.reply("GET", &reply, 4096).await;
        assert_eq!(fetched, expected, "{reply:.99}");
        assert_eq!(script.is_reused(pod).await, expected == "200 ok", "{reply:.99}");
    }
}

#[tokio::test]
async fn a_response_that_is_cut_at_any_byte_never_looks_complete() {
    let script = Script::start(44).await;
    for whole in [OK.to_owned(), format!("{CHUNKED}2\r\nok\r\n0\r\n\r\n")] {
        for length in 0..whole.len() {
            let start = &whole[..length];
            let expected = if start.contains(END_OF_HEAD) { CUT } else { BAD_GATEWAY };
            assert_eq!(script.reply_and_close(start).await, expected, "{start:?}");
        }
    }
}

/// Returns the lines of a head that decide the framing.
fn framing_of(head: &str) -> Vec<&str> {
    head.lines().filter(|line| line.starts_with("content-length") || line.starts_with("transfer-encoding")).collect()
}

#[tokio::test]
async fn the_body_alone_decides_the_framing_of_a_request() {
    let script = Script::start(45).await;
    let set = vec![("content-length".into(), "9".into()), ("transfer-encoding".into(), "gzip".into())];
    let changes = HeaderChanges { set, ..HeaderChanges::default() };
    script.site.set_rule(|rule| rule.filters = vec![Filter::RequestHeaders(changes)]);
    let chunks = "1\r\na\r\n1\r\nb\r\n0\r\n\r\n";
    for (method, framing, body) in [
        ("POST", "content-length: 0", ""),
        ("POST", "content-length: 3", "abc"),
        ("POST", "transfer-encoding: chunked", chunks),
        ("GET", "content-length: 3", "abc"),
        ("GET", "transfer-encoding: chunked", chunks),
    ] {
        for part_bytes in PART_BYTES {
            let mut client = script.site.send("").await;
            let request = format!("{method} /a?b HTTP/1.1\r\nhost: a\r\n{framing}\r\n\r\n{body}");
            write_in_parts(&mut client, &request, part_bytes).await;
            let (mut pod, head) = script.accept().await;
            assert!(head.starts_with(&format!("{method} /a?b HTTP/1.1\r\n")), "{head}");
            assert_eq!(framing_of(&head), [framing]);
            assert_eq!(read_until(&mut pod, body).await, body);
            pod.write_all(OK.as_bytes()).await.unwrap();
            assert!(response(&mut client).await.ends_with("ok"));
            assert!(script.is_reused(pod).await, "{request:?} in parts of {part_bytes}");
        }
    }
}

#[tokio::test]
async fn a_pod_gets_no_more_than_the_announced_length_and_notices_less() {
    let script = Script::start(46).await;
    for (length, expected) in [(2, "ab"), (4, "abc")] {
        let request = format!("POST / HTTP/1.1\r\nhost: a\r\nconnection: close\r\ncontent-length: {length}\r\n\r\nabc");
        let mut client = script.site.send(&request).await;
        let (mut pod, _) = script.accept().await;
        assert_eq!(read_until(&mut pod, expected).await, expected);
        if length == expected.len() {
            pod.write_all(with_header(OK, "connection: close").as_bytes()).await.unwrap();
        } else {
            client.shutdown().await.unwrap();
        }
        assert_eq!(read_until(&mut pod, "the end").await, "");
    }
}

#[tokio::test]
async fn a_pod_may_respond_first_and_read_the_body_afterwards() {
    let script = Script::start(47).await;
    let half = "a".repeat(10_000);
    let mut client =
        script.site.send(&format!("POST / HTTP/1.1\r\nhost: a\r\ncontent-length: 20000\r\n\r\n{half}")).await;
    let (mut pod, _) = script.accept().await;
    pod.write_all(OK.as_bytes()).await.unwrap();
    assert!(response(&mut client).await.ends_with("ok"));
    // The connection is still busy, so another request gets a new one.
    assert_eq!(script.reply_and_close(OK).await, "200 ok");
    client.write_all(half.as_bytes()).await.unwrap();
    let mut body = vec![0; 20_000];
    within(pod.read_exact(&mut body)).await.unwrap();
    assert_eq!(body, half.repeat(2).as_bytes());
}

#[tokio::test]
async fn a_pod_may_respond_and_close_without_reading_the_body() {
    let script = Script::start(48).await;
    let mut client = script.site.send("POST / HTTP/1.1\r\nhost: a\r\ncontent-length: 20000\r\n\r\n").await;
    let (mut pod, _) = script.accept().await;
    // The gateway finds this part and the response at the same time, and cannot write the part to the pod.
    client.write_all(b"part").await.unwrap();
    let chunks = "1\r\na\r\n".repeat(20) + "0\r\n\r\n";
    let reply = format!("HTTP/1.1 413 Payload Too Large\r\ntransfer-encoding: chunked\r\n\r\n{chunks}");
    pod.write_all(reply.as_bytes()).await.unwrap();
    pod.set_zero_linger().unwrap();
    drop(pod);
    let received = read_until(&mut client, &chunks).await;
    assert!(received.starts_with("HTTP/1.1 413") && received.ends_with(&chunks), "{received}");
}

#[tokio::test]
async fn an_upload_that_its_pod_does_not_read_ends_with_its_request() {
    // The kernel accepts the connection to the pod, and nothing reads from it.
    let script = Script::start(51).await;
    script.site.set_rule(|rule| rule.timeouts.silence = Some(SHORT));
    let mut client = script.site.send("POST / HTTP/1.1\r\nhost: a\r\ncontent-length: 1000000000000\r\n\r\n").await;
    let mut zeros = tokio::io::repeat(0);
    within(tokio::io::copy(&mut zeros, &mut client)).await.unwrap_err();
}

#[tokio::test]
async fn bytes_that_arrive_with_an_upgrade_reach_the_client() {
    let script = Script::start(49).await;
    let upgrade = "connection: upgrade\r\nupgrade: websocket";
    let mut client = script.site.send(&with_header(&get("/"), upgrade)).await;
    let (mut pod, _) = script.accept().await;
    pod.write_all(format!("HTTP/1.1 101 Switching\r\n{upgrade}\r\n\r\nfirst").as_bytes()).await.unwrap();
    pod.shutdown().await.unwrap();
    assert!(response(&mut client).await.starts_with("HTTP/1.1 101"));
    assert_eq!(read_until(&mut client, "the end").await, "first");
    client.write_all(b"last").await.unwrap();
    client.shutdown().await.unwrap();
    assert_eq!(read_until(&mut pod, "the end").await, "last");
}

#[tokio::test]
async fn an_authentication_server_whose_url_has_no_path_is_asked_for_the_root() {
    let site = Site::with_pods(50, &[2]).await;
    let auth = ExternalAuth {
        url: "http://web.default.svc".into(),
        method: "GET".into(),
        target: Some(target()),
        headers: Vec::new(),
        sign_in: None,
    };
    site.set_rule(|rule| rule.filters = vec![Filter::ExternalAuth(Box::new(auth))]);
    assert_eq!(site.status(&get("/page")).await, 200);
    let heads = site.heads();
    let lines: Vec<&str> = heads.iter().filter_map(|head| head.lines().next()).collect();
    assert_eq!(lines, ["GET / HTTP/1.1", "GET /page HTTP/1.1"]);
}

/// Returns the response that a client gets for the reply of a pod, with `|` for line ends and with sorted headers. It
/// checks that the response has a date, and that the connection serves another request afterwards.
async fn transcript(site: &Site, method: &str, reply: &str) -> String {
    let request = format!("{method} /reply HTTP/1.1\r\nhost: a\r\nreply: HTTP/1.1 {reply}\r\n\r\n");
    let last = with_header(&get("/"), "connection: close");
    let text = read_until(&mut site.send(&format!("{request}{last}")).await, "the end").await;
    assert!(text.ends_with("\r\n\r\nok"), "{text}");
    let (first, _) = text.rsplit_once("HTTP/1.1 200 OK").unwrap();
    let (head, body) = first.strip_prefix("HTTP/1.1 ").unwrap().split_once(END_OF_HEAD).unwrap();
    assert!(head.contains("\r\ndate: "), "{head}");
    // Only the date of the pod is known.
    let mut lines: Vec<&str> =
        head.lines().filter(|line| !line.starts_with("date: ") || reply.contains(line)).collect();
    lines[1..].sort_unstable();
    format!("{}||{}", lines.join("|"), body.replace("\r\n", "|"))
}

#[tokio::test]
async fn a_response_keeps_its_status_and_headers_and_leaves_the_connection_usable() {
    let site = Site::with_pods(32, &[2]).await;
    let cookies = "200 OK|content-length: 5|set-cookie: a|set-cookie: b";
    let dated = "200 Fine|content-length: 0|date: Sun, 06 Nov 1994 08:49:37 GMT||";
    let chunked = "200 OK|transfer-encoding: chunked||5|hello|0||";
    let empty = "204 No Content|content-length: 0||";
    let unchanged = "304 Not Modified|content-length: 5|etag: a||";
    let failed = "502 Bad Gateway|content-length: 34|content-type: text/plain; charset=utf-8||";
    let explained = format!("{failed}the request to the backend failed\n");
    for (reply, expected, expected_for_head) in [
        (&*format!("{cookies}|connection: keep-alive||hello"), &*format!("{cookies}||hello"), &*format!("{cookies}||")),
        (dated, dated, dated),
        (chunked, chunked, "200 OK||"),
        (empty, "204 No Content||", empty),
        (unchanged, "304 Not Modified|etag: a||", unchanged),
        ("101 Switching Protocols|upgrade: websocket||", &explained, failed),
        ("nonsense||", &explained, failed),
    ] {
        assert_eq!(transcript(&site, "GET", reply).await, expected);
        assert_eq!(transcript(&site, "DELETE", reply).await, expected);
        let without_body = reply.split_inclusive("||").next().unwrap();
        assert_eq!(transcript(&site, "HEAD", without_body).await, expected_for_head);
    }
}

#[tokio::test]
async fn a_client_cannot_forge_its_address_in_a_trailer() {
    let script = Script::start(83).await;
    let head = "POST / HTTP/1.1\r\nhost: a\r\ntransfer-encoding: chunked\r\ntrailer: x-forwarded-for, sum\r\n\r\n";
    let _client = script.site.send(&format!("{head}0\r\nx-forwarded-for: 10.0.0.1\r\nsum: 1\r\n\r\n")).await;
    let (mut pod, _) = script.accept().await;
    assert_eq!(read_until(&mut pod, END_OF_HEAD).await, "0\r\nsum: 1\r\n\r\n");
}
