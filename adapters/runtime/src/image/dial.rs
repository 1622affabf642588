//! TCP connections to hosts with several addresses, by Happy Eyeballs (RFC 8305).

use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::task::JoinSet;

/// As in Go's client.
const NEXT_ADDRESS_DELAY: Duration = Duration::from_millis(300);

/// Connects to the first address that responds. A route that drops packets only delays the next one.
pub(super) async fn dial(host: &str, port: u16) -> io::Result<TcpStream> {
    let addresses = tokio::net::lookup_host((host.trim_matches(['[', ']']), port)).await?;
    let mut addresses = alternate_families(addresses.collect()).into_iter();
    let mut attempts = JoinSet::new();
    let mut failure = io::Error::other("the host has no address");
    loop {
        addresses.next().into_iter().for_each(|address| _ = attempts.spawn(TcpStream::connect(address)));
        match tokio::time::timeout(NEXT_ADDRESS_DELAY, attempts.join_next()).await {
            Ok(Some(joined)) => match joined? {
                Ok(stream) => return stream.set_nodelay(true).map(|()| stream),
                Err(error) => failure = error,
            },
            Ok(None) => return Err(failure),
            Err(_) => {}
        }
    }
}

/// Lets IPv4 and IPv6 take turns, beginning with the address that the resolver prefers.
fn alternate_families(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let mut seen = [0_usize; 2];
    let mut turns: Vec<(usize, SocketAddr)> = Vec::new();
    for address in addresses {
        let of_family = &mut seen[usize::from(address.is_ipv6())];
        *of_family += 1;
        turns.push((*of_family, address));
    }
    turns.sort_by_key(|(turn, _)| *turn);
    turns.into_iter().map(|(_, address)| address).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_other_family_comes_second() {
        let parse = |list: &str| list.split(' ').map(|address| address.parse().unwrap()).collect::<Vec<_>>();
        assert_eq!(
            alternate_families(parse("[::1]:1 [::1]:2 [::1]:3 [::1]:4 127.0.0.1:5 127.0.0.1:6")),
            parse("[::1]:1 127.0.0.1:5 [::1]:2 127.0.0.1:6 [::1]:3 [::1]:4")
        );
    }
}
