//! Plain requests, which the gateway serves without hyper.

use crate::{Site, get, read_until, response, within};
use tokio::io::AsyncWriteExt as _;

const LAST: &str = "GET /last-one HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n";

/// Returns the response to a request with sorted headers, and what follows it for a request that closes the connection.
async fn transcript(site: &Site, request: &str) -> (Vec<String>, String) {
    let text = read_until(&mut site.send(&format!("{request}\r\n{LAST}")).await, "the end").await;
    let mut lines: Vec<&str> = text.split_inclusive("\r\n").collect();
    let head = lines.iter().position(|line| *line == "\r\n").unwrap();
    lines[1..head].sort_unstable();
    let is_dated = lines[..head].iter().any(|line| line.starts_with("date: "));
    assert!(is_dated && text.ends_with("\r\n\r\nok"), "{text}");
    let rest = lines.split_off(head);
    let is_kept = |line: &&str| !line.starts_with("date: ") || line.contains("1994");
    (lines.into_iter().filter(is_kept).map(str::to_owned).collect(), rest.into_iter().filter(is_kept).collect())
}

#[tokio::test]
async fn responses_are_those_of_hyper() {
    let site = Site::with_pods(32, &[2]).await;
    let replies = [
        "200 OK|content-length: 5|set-cookie: a|set-cookie: b|connection: keep-alive||hello",
        "200 Fine|content-length: 0|date: Sun, 06 Nov 1994 08:49:37 GMT||",
        "200 OK|transfer-encoding: chunked||5|hello|0||",
        "204 No Content|content-length: 0||",
        "304 Not Modified|content-length: 5|etag: a||",
        "101 Switching Protocols|upgrade: websocket||",
        "nonsense||",
    ];
    for (method, reply) in ["GET", "HEAD", "DELETE"].into_iter().flat_map(|method| replies.map(|it| (method, it))) {
        let reply = if method == "HEAD" { reply.split_inclusive("||").next().unwrap() } else { reply };
        let plain = format!("{method} /reply HTTP/1.1\r\nhost: a\r\nreply: HTTP/1.1 {reply}\r\n");
        let of_hyper = transcript(&site, &format!("{plain}content-length: 0\r\n")).await;
        assert_eq!(transcript(&site, &plain).await, of_hyper, "{plain}");
    }
}

#[tokio::test]
async fn hyper_goes_on_at_the_first_byte_of_another_request() {
    let site = Site::with_pods(33, &[2]).await;
    let upload = "POST /2 HTTP/1.1\r\nhost: a\r\ntransfer-encoding: chunked\r\n\r\n1\r\na\r\n0\r\n\r\n";
    let all = [&get("/0"), &get("/1"), upload, &get("/3")].concat();
    for part_bytes in [1, 7, all.len()] {
        site.seen.lock().clear();
        let mut stream = site.send("").await;
        stream.set_nodelay(true).unwrap();
        for part in all.as_bytes().chunks(part_bytes) {
            stream.write_all(part).await.unwrap();
            tokio::task::yield_now().await;
        }
        for _ in 0..4 {
            assert!(response(&mut stream).await.ends_with("ok"));
        }
        let targets: Vec<String> = site.heads().iter().map(|head| head.split(' ').nth(1).unwrap().into()).collect();
        assert_eq!(targets, ["/0", "/1", "/2", "/3"]);
    }
}

#[tokio::test]
async fn a_client_that_leaves_ends_its_request() {
    let site = Site::with_pods(34, &[2]).await;
    for path in ["/hang", "/half"] {
        site.seen.lock().clear();
        let stream = site.send(&get(path)).await;
        let arrival = async {
            while site.heads().is_empty() {
                tokio::time::sleep(std::time::Duration::from_millis(1)).await;
            }
        };
        within(arrival).await;
        drop(stream);
        within(site.proxy.drain(&"2".into()).idle()).await;
        site.proxy.endpoint_up(&"2".into());
    }
}
