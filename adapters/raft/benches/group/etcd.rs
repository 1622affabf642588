//! Comparison with etcd: three members on loopback, each in its own process, with their files on
//! the same disk. It needs Debian's package `etcd-server`. Our members are called in-process, etcd
//! over gRPC with the client in this file, whose cost is part of etcd's figures.

use crate::{CLIENTS, clients, directory, members};
use bytes::{BufMut as _, Bytes, BytesMut};
use h2::client::SendRequest;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;

/// Three etcd processes, killed on drop.
struct Processes(Vec<Child>);

impl Drop for Processes {
    fn drop(&mut self) {
        for child in &mut self.0 {
            // The process may have exited already.
            let _ended = child.kill().and_then(|()| child.wait());
        }
    }
}

fn port(member: u16, offset: u16) -> u16 {
    23790 + member * 10 + offset
}

fn start(directory: &Path) -> std::io::Result<Processes> {
    let program = std::env::var("ETCD").unwrap_or_else(|_| "etcd".into());
    let url = |member, offset| format!("http://127.0.0.1:{}", port(member, offset));
    let cluster: Vec<_> = (0..3).map(|member| format!("m{member}={}", url(member, 1))).collect();
    let mut processes = Processes(Vec::new());
    for member in 0..3 {
        let child = Command::new(&program)
            .args(["--name", &format!("m{member}"), "--data-dir"])
            .arg(directory.join(member.to_string()))
            .args(["--listen-client-urls", &url(member, 0), "--advertise-client-urls", &url(member, 0)])
            .args(["--listen-peer-urls", &url(member, 1), "--initial-advertise-peer-urls", &url(member, 1)])
            .args(["--initial-cluster", &cluster.join(","), "--log-level", "error"])
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        processes.0.push(child);
    }
    Ok(processes)
}

/// Connection to a member.
type Connection = SendRequest<Bytes>;

async fn connect(member: u16) -> Option<Connection> {
    let stream = TcpStream::connect(("127.0.0.1", port(member, 0))).await.ok()?;
    stream.set_nodelay(true).ok()?;
    let (sender, connection) = h2::client::handshake(stream).await.ok()?;
    tokio::spawn(connection);
    Some(sender)
}

/// Calls a gRPC method and returns the response message, or `None` if the call fails.
async fn call(connection: &Connection, method: &str, message: &[u8]) -> Option<Bytes> {
    let request = http::Request::post(format!("http://127.0.0.1/etcdserverpb.{method}"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(())
        .ok()?;
    let (response, mut body) = connection.clone().ready().await.ok()?.send_request(request, false).ok()?;
    let mut frame = BytesMut::with_capacity(message.len() + 5);
    frame.put_u8(0);
    frame.put_u32(u32::try_from(message.len()).ok()?);
    frame.put_slice(message);
    body.send_data(frame.freeze(), true).ok()?;
    let mut answer = BytesMut::new();
    let mut body = response.await.ok()?.into_body();
    while let Some(data) = body.data().await {
        let data = data.ok()?;
        body.flow_control().release_capacity(data.len()).ok()?;
        answer.extend_from_slice(&data);
    }
    let trailers = body.trailers().await.ok()??;
    (trailers.get("grpc-status")? == "0" && answer.len() >= 5).then(|| answer.split_off(5).freeze())
}

/// Parses a Protobuf varint and returns the remaining bytes.
fn varint(mut bytes: &[u8]) -> Option<(u64, &[u8])> {
    let mut number = 0;
    let mut shift = 0;
    loop {
        let (first, rest) = bytes.split_first()?;
        number |= u64::from(first & 0x7f) << shift;
        (bytes, shift) = (rest, shift + 7);
        if first & 0x80 == 0 {
            return Some((number, bytes));
        }
    }
}

/// Returns the integer and length-delimited fields of a Protobuf message.
fn fields(mut message: &[u8]) -> Option<Vec<(u64, u64, &[u8])>> {
    let mut fields = Vec::new();
    while !message.is_empty() {
        let (tag, rest) = varint(message)?;
        let (number, rest) = varint(rest)?;
        let length = if tag % 8 == 2 { usize::try_from(number).ok()? } else { 0 };
        let (text, rest) = rest.split_at_checked(length)?;
        fields.push((tag / 8, number, text));
        message = rest;
    }
    Some(fields)
}

/// Returns whether a member is the leader: its status contains its own ID in the header, and the
/// leader's ID.
async fn is_leader(member: u16) -> Option<bool> {
    let answer = call(&connect(member).await?, "Maintenance/Status", &[]).await?;
    let status = fields(&answer)?;
    let header = fields(status.iter().find(|field| field.0 == 1)?.2)?;
    let own = header.iter().find(|field| field.0 == 2)?.1;
    Some(status.iter().any(|field| field.0 == 4 && field.1 == own))
}

/// Returns a put request for a key and a value.
fn put(key: &str, value: &[u8]) -> Vec<u8> {
    let mut message = Vec::with_capacity(value.len() + key.len() + 8);
    for (tag, text) in [(0x0a, key.as_bytes()), (0x12, value)] {
        message.put_u8(tag);
        let mut length = text.len();
        while length >= 0x80 {
            message.put_u8(u8::try_from(length & 0x7f).unwrap_or_default() | 0x80);
            length >>= 7;
        }
        message.put_u8(u8::try_from(length).unwrap_or_default());
        message.extend_from_slice(text);
    }
    message
}

pub(crate) async fn compare() {
    let directory = directory();
    let _processes = match start(directory.path()) {
        Ok(processes) => processes,
        Err(error) => {
            return println!(
                "etcd: {error}; install Debian's etcd-server, or set ETCD to the path of the \
            program"
            );
        }
    };
    let leader = loop {
        let mut found = None;
        for member in 0..3 {
            found = found.or(is_leader(member).await.filter(|leads| *leads).map(|_| member));
        }
        match found {
            Some(member) => break member,
            None => tokio::time::sleep(Duration::from_millis(50)).await,
        }
    };
    let value = Arc::new(vec![b'x'; 1150]);
    for count in [CLIENTS, 1, CLIENTS, 1] {
        let mut connections = Vec::new();
        for _ in 0..count {
            connections.push(connect(leader).await.expect("it listens"));
        }
        let connections = Arc::new(connections);
        let value = value.clone();
        let theirs = clients(count, move |client, number| {
            let connections = connections.clone();
            let value = value.clone();
            async move {
                let put = put(&format!("{client}-{number}"), &value);
                call(&connections[client], "KV/Put", &put).await.expect("written");
            }
        });
        let theirs = theirs.await;
        let ours = members(count, 0).await;
        println!(
            "{count} clients: {:.0} commits/s, p50 {:.2} ms; etcd {:.0}/s, {:.2} ms; {:.2} times its rate",
            ours.per_second(),
            ours.percentile(50),
            theirs.per_second(),
            theirs.percentile(50),
            ours.per_second() / theirs.per_second(),
        );
    }
}
