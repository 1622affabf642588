//! A connection to a pod in memory, whose pipe delivers single bytes or everything at once.

use super::*;
use bytes::Bytes;
use std::fmt::Write as _;
use std::sync::Arc;
use tokio::io::{AsyncWriteExt as _, DuplexStream, duplex};
use tokio::sync::{Semaphore, mpsc};

const OK: &str = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";
const CHUNKED: &str = "HTTP/1.1 200 OK\r\ntransfer-encoding: Chunked\r\n\r\n";
const PIPES: [usize; 3] = [1, 7, 1 << 20];

fn connect(pipe: usize) -> (Connection, DuplexStream) {
    let (near, far) = duplex(pipe);
    let descriptors = Arc::new(Semaphore::new(2));
    (Connection::new(Box::new(near), [(); 2].map(|()| descriptors.clone().try_acquire_owned().unwrap())), far)
}

fn request(method: &str, body: RequestBody) -> Request<RequestBody> {
    Request::builder().method(method).uri("/a?b").header("host", "h").body(body).unwrap()
}

fn body(parts: &[&str], size: Option<u64>) -> RequestBody {
    let (sender, receiver) = mpsc::channel(8);
    let parts = parts.iter().map(|part| Some(Bytes::from(part.to_string())));
    parts.chain([None]).for_each(|part| sender.try_send(part).unwrap());
    RequestBody::Copy(receiver, size)
}

/// Returns the status, the body and the trailers of the response.
async fn fetch(connection: &mut Connection, mut request: Request<RequestBody>) -> io::Result<String> {
    let mut text = format!("{} ", connection.send(&mut request).await?.status().as_u16());
    while let Some(frame) = poll_fn(|cx| connection.poll_frame(cx)).await {
        match frame?.into_data() {
            Ok(data) => text.push_str(str::from_utf8(&data).unwrap()),
            Err(other) => write!(text, " {:?}", other.into_trailers().unwrap()).unwrap(),
        }
    }
    Ok(text)
}

async fn read_head(pod: &mut DuplexStream) {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(pod.read_u8().await.unwrap());
    }
}

/// Returns what a response gives, and whether its connection can be used again.
async fn receive(pipe: usize, method: &str, response: String, closes: bool) -> (io::Result<String>, bool) {
    let (mut connection, mut pod) = connect(pipe);
    let pod = tokio::spawn(async move {
        read_head(&mut pod).await;
        let _refused = pod.write_all(response.as_bytes()).await;
        (!closes).then_some(pod)
    });
    let fetched = fetch(&mut connection, request(method, RequestBody::Empty)).await;
    tokio::task::yield_now().await;
    let is_idle = connection.is_idle();
    drop(pod);
    (fetched, is_idle)
}

#[tokio::test]
async fn responses_end_where_their_framing_says() {
    let head = |rest: &str| format!("HTTP/1.1 {rest}");
    for (method, response, expected, is_reused) in [
        ("GET", OK.to_owned(), "200 ok", true),
        ("GET", head("100 Continue\r\n\r\nHTTP/1.1 103 Hints\r\nlink: a\r\n\r\n") + OK, "200 ok", true),
        ("GET", head("200\r\ncontent-length: 2\r\nContent-Length: 2\r\n\r\nok"), "200 ok", true),
        ("GET", format!("{CHUNKED}2;a=b\r\nok\r\nA\r\n0123456789\r\n0\r\n\r\n"), "200 ok0123456789", true),
        ("GET", format!("{CHUNKED}2\r\nok\r\n0\r\nSum: 1\r\n\r\n"), r#"200 ok {"sum": "1"}"#, true),
        ("HEAD", head("200 OK\r\ncontent-length: 2\r\n\r\n"), "200 ", true),
        ("HEAD", CHUNKED.to_owned(), "200 ", true),
        ("GET", head("204 No Content\r\n\r\n"), "204 ", true),
        ("GET", head("304 Not Modified\r\ncontent-length: 2\r\n\r\n"), "304 ", true),
        // The next client must not get what follows.
        ("GET", OK.repeat(2), "200 ok", false),
        ("HEAD", OK.to_owned(), "200 ", false),
        ("GET", OK.replace("1.1", "1.0"), "200 ok", false),
        ("GET", OK.replace("OK", "OK\r\nconnection: a, Close"), "200 ok", false),
        ("GET", CHUNKED.replace("OK", "OK\r\ncontent-length: 1") + "2\r\nok\r\n0\r\n\r\n", "200 ok", false),
    ] {
        for pipe in PIPES {
            let (fetched, is_idle) = receive(pipe, method, response.clone(), false).await;
            assert_eq!((&*fetched.unwrap(), is_idle), (expected, is_reused), "{response:?} in parts of {pipe}");
        }
    }
    for response in [head("200 OK\r\n\r\nok"), OK.to_owned()] {
        let (fetched, is_idle) = receive(7, "GET", response, true).await;
        assert_eq!((&*fetched.unwrap(), is_idle), ("200 ok", false));
    }
}

#[tokio::test]
async fn malformed_and_cut_responses_are_errors() {
    let with = |header: &str| format!("HTTP/1.1 200 OK\r\n{header}\r\n\r\n0\r\n\r\n");
    let malformed = [
        "SSH-2.0\r\n".to_owned(),
        with("content-length: 1\r\ncontent-length: 2"),
        with("content-length: +1"),
        with("content-length: 99999999999999999999"),
        with("transfer-encoding: gzip, chunked"),
        with("transfer-encoding: chunked\r\ntransfer-encoding: chunked"),
        with("a : b"),
        with("a: b\r\n c"),
        with(&["a: b"; 101].join("\r\n")),
        format!("{CHUNKED}\r\n\r\n"),
        format!("{CHUNKED}x\r\n"),
        format!("{CHUNKED}10000000000000000\r\n"),
        format!("{CHUNKED}1\r\nok\r\n0\r\n\r\n"),
    ];
    let endless = ["HTTP/1.1 200 OK\r\na: ".to_owned(), format!("{CHUNKED}1;"), format!("{CHUNKED}0\r\na: ")];
    let endless = endless.map(|start| (4096, start + &"a".repeat(100_000)));
    for (pipe, response) in malformed.iter().flat_map(|it| PIPES.map(|pipe| (pipe, it.clone()))).chain(endless) {
        let (fetched, is_idle) = receive(pipe, "GET", response.clone(), false).await;
        let kind = fetched.map_err(|error| error.kind());
        assert_eq!((kind, is_idle), (Err(io::ErrorKind::InvalidData), false), "{response:.99}");
    }
    for whole in [OK.to_owned(), format!("{CHUNKED}2\r\nok\r\n0\r\n\r\n")] {
        for length in 0..whole.len() {
            let (fetched, _) = receive(7, "GET", whole[..length].to_owned(), true).await;
            assert_eq!(fetched.map_err(|error| error.kind()), Err(io::ErrorKind::UnexpectedEof), "{length} bytes");
        }
    }
}

#[tokio::test]
async fn the_body_alone_decides_the_framing_of_a_request() {
    for pipe in PIPES {
        let (mut connection, mut pod) = connect(pipe);
        for (body, framing, bytes) in [
            (RequestBody::Empty, "content-length: 0", ""),
            (body(&["a", "", "bc"], Some(3)), "content-length: 3", "abc"),
            (body(&["a", "", "bc"], None), "transfer-encoding: chunked", "1\r\na\r\n2\r\nbc\r\n0\r\n\r\n"),
        ] {
            let mut request = request("POST", body);
            request.headers_mut().insert("content-length", 9.into());
            request.headers_mut().insert("transfer-encoding", "gzip".try_into().unwrap());
            let expected = format!("POST /a?b HTTP/1.1\r\n{framing}\r\nhost: h\r\n\r\n{bytes}");
            let serve = async {
                let mut seen = vec![0; expected.len()];
                pod.read_exact(&mut seen).await.unwrap();
                assert_eq!(str::from_utf8(&seen).unwrap(), expected);
                pod.write_all(OK.as_bytes()).await.unwrap();
            };
            assert_eq!(tokio::join!(fetch(&mut connection, request), serve).0.unwrap(), "200 ok");
            assert!(connection.is_idle());
        }
    }
    for size in [2, 4] {
        let (mut connection, _pod) = connect(1024);
        let error = fetch(&mut connection, request("POST", body(&["abc"], Some(size)))).await.unwrap_err();
        assert!(error.to_string().contains("length") && !connection.is_idle(), "{error}");
    }
}

#[tokio::test]
async fn a_pod_may_respond_before_it_reads_the_body() {
    let large = "a".repeat(10_000);
    for reads_on in [true, false] {
        let (mut connection, mut pod) = connect(100);
        let pod = tokio::spawn(async move {
            read_head(&mut pod).await;
            pod.write_all(OK.as_bytes()).await.unwrap();
            pod.take(if reads_on { u64::MAX } else { 0 }).read_to_end(&mut Vec::new()).await.unwrap()
        });
        let fetched = fetch(&mut connection, request("POST", body(&[&large, &large], Some(20_000)))).await;
        assert_eq!(fetched.unwrap(), "200 ok");
        assert_eq!((connection.is_idle(), connection.is_sending()), (false, reads_on));
        connection.finish().await;
        drop(connection);
        assert_eq!(pod.await.unwrap(), if reads_on { 20_000 } else { 0 });
    }
}

#[tokio::test]
async fn bytes_that_arrive_with_an_upgrade_reach_the_client() {
    let (mut connection, mut pod) = connect(1024);
    pod.write_all(b"HTTP/1.1 101 Switching\r\n\r\nfirst").await.unwrap();
    pod.shutdown().await.unwrap();
    assert_eq!(fetch(&mut connection, request("GET", RequestBody::Empty)).await.unwrap(), "101 ");
    let mut received = Vec::new();
    connection.relay(tokio::io::join(&b"last"[..], &mut received)).await.unwrap();
    pod.read_to_end(&mut received).await.unwrap();
    assert_eq!(str::from_utf8(&received).unwrap(), "firstGET /a?b HTTP/1.1\r\nhost: h\r\n\r\nlast");
}
