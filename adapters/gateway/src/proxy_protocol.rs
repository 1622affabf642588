//! The header of the PROXY protocol, by which a load balancer names the client of a connection.

use ppp::{v1, v2};
use std::io;
use std::net::IpAddr;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;

/// The bytes that tell the version. No header is shorter.
const START_BYTES: usize = 6;
/// The longest header of version 1.
const MAX_LINE_BYTES: usize = 107;
/// The part of a header of version 2 that has the length of the rest.
const FIXED_BYTES: usize = 16;

/// The connection that a load balancer has accepted.
pub(crate) struct Proxied {
    pub(crate) client: IpAddr,
    /// The port to which the client has connected.
    pub(crate) port: u16,
}

impl Proxied {
    fn new(client: impl Into<IpAddr>, port: u16) -> Self {
        Proxied { client: client.into().to_canonical(), port }
    }
}

/// Reads the header, and no byte after it. Returns `None` for a header without a client, as of a health check. An
/// invalid header is an error of the kind `InvalidData`.
pub(crate) async fn read(stream: &mut TcpStream) -> io::Result<Option<Proxied>> {
    let mut bytes = Vec::new();
    read_more(stream, &mut bytes, START_BYTES).await?;
    if bytes == b"PROXY " {
        read_text(stream, bytes).await
    } else if v2::PROTOCOL_PREFIX.starts_with(&bytes) {
        read_binary(stream, bytes).await
    } else {
        Err(invalid("the connection did not start with one"))
    }
}

fn invalid(cause: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("a trusted proxy must send a PROXY header: {cause}"))
}

async fn read_more(stream: &mut TcpStream, bytes: &mut Vec<u8>, count: usize) -> io::Result<()> {
    let start = bytes.len();
    bytes.resize(start + count, 0);
    stream.read_exact(&mut bytes[start..]).await.map(drop)
}

async fn read_text(stream: &mut TcpStream, mut line: Vec<u8>) -> io::Result<Option<Proxied>> {
    let mut ahead = [0; MAX_LINE_BYTES];
    while !line.ends_with(b"\n") && line.len() < MAX_LINE_BYTES {
        let arrived = stream.peek(&mut ahead).await?;
        if arrived == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let end = ahead[..arrived].iter().position(|byte| *byte == b'\n');
        read_more(stream, &mut line, end.map_or(arrived, |end| end + 1)).await?;
    }
    Ok(match v1::Header::try_from(line.as_slice()).map_err(invalid)?.addresses {
        v1::Addresses::Tcp4(ends) => Some(Proxied::new(ends.source_address, ends.destination_port)),
        v1::Addresses::Tcp6(ends) => Some(Proxied::new(ends.source_address, ends.destination_port)),
        v1::Addresses::Unknown => None,
    })
}

async fn read_binary(stream: &mut TcpStream, mut bytes: Vec<u8>) -> io::Result<Option<Proxied>> {
    read_more(stream, &mut bytes, FIXED_BYTES - START_BYTES).await?;
    let missing = match v2::Header::try_from(bytes.as_slice()) {
        Err(v2::ParseError::Partial(_, length)) => length,
        _ => 0,
    };
    read_more(stream, &mut bytes, missing).await?;
    let header = v2::Header::try_from(bytes.as_slice()).map_err(invalid)?;
    if header.command == v2::Command::Local {
        return Ok(None);
    }
    Ok(match header.addresses {
        v2::Addresses::IPv4(ends) => Some(Proxied::new(ends.source_address, ends.destination_port)),
        v2::Addresses::IPv6(ends) => Some(Proxied::new(ends.source_address, ends.destination_port)),
        v2::Addresses::Unspecified | v2::Addresses::Unix(_) => None,
    })
}
