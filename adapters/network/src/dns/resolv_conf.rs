//! The resolvers in the host's `resolv.conf`, in the forms that glibc reads.

use super::upstream::Resolvers;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, SocketAddrV6};
use std::path::Path;
use std::time::Duration;

/// Lists the DNS resolvers of this host.
pub const RESOLV_CONF: &str = "/etc/resolv.conf";
/// DNS port.
const PORT: u16 = 53;
/// Maximum number of resolvers, as in the C library.
const MAX_RESOLVERS: usize = 3;
/// The longest `options timeout:N` of the C library, in seconds.
const MAX_TIMEOUT: u64 = 30;

/// Returns the resolvers in a `resolv.conf`. Without any, or without the file, the resolver is the host itself.
pub(super) fn resolvers(file: &Path) -> Resolvers {
    let bytes = std::fs::read(file).unwrap_or_default();
    // A comment may have any encoding.
    let text = String::from_utf8_lossy(&bytes);
    let mut found = Resolvers::new(text.lines().filter_map(nameserver).take(MAX_RESOLVERS).collect());
    if found.addresses.is_empty() {
        found.addresses.push((Ipv4Addr::LOCALHOST, PORT).into());
    }
    for option in text.lines().filter_map(|line| line.strip_prefix("options")).flat_map(str::split_ascii_whitespace) {
        found.needs_stream |= option == "use-vc";
        // A shorter timeout only hastens the next resolver on the host, which does not wait for this one here.
        if let Some(Ok(seconds)) = option.strip_prefix("timeout:").map(str::parse::<u64>) {
            found.timeout = found.timeout.max(Duration::from_secs(seconds.min(MAX_TIMEOUT)));
        }
    }
    found
}

/// Returns whether the host sends its DNS queries to an address.
pub fn is_host_resolver(address: SocketAddrV4) -> bool {
    address.port() == PORT && resolvers(Path::new(RESOLV_CONF)).addresses.contains(&address.into())
}

/// Returns the resolver in a line of a `resolv.conf`. Whatever follows the address is ignored.
pub fn nameserver(line: &str) -> Option<SocketAddr> {
    let word = line.trim_start().strip_prefix("nameserver")?.split_ascii_whitespace().next()?;
    if let Some(address) = ipv4(word) {
        return Some((address, PORT).into());
    }
    let (address, scope) = match word.split_once('%') {
        // An unknown zone is no error, since only a link-local address needs one.
        Some((address, zone)) => (address, interface_index(zone).or_else(|| zone.parse().ok()).unwrap_or(0)),
        None => (word, 0),
    };
    Some(SocketAddrV6::new(address.parse().ok()?, PORT, 0, scope).into())
}

/// Reads an address as `inet_aton` does: it has up to four numbers, of which the last fills the remaining bytes.
fn ipv4(text: &str) -> Option<Ipv4Addr> {
    let numbers: Vec<u32> = text.split('.').map(number).collect::<Option<_>>()?;
    let (last, leading) = numbers.split_last()?;
    let mut octets = last.to_be_bytes();
    if leading.len() >= octets.len() {
        return None;
    }
    for (octet, number) in octets.iter_mut().zip(leading) {
        if *octet != 0 {
            return None;
        }
        *octet = u8::try_from(*number).ok()?;
    }
    Some(octets.into())
}

/// Reads a decimal, octal or hexadecimal number in the notation of C.
fn number(text: &str) -> Option<u32> {
    let (digits, radix) = match text.as_bytes() {
        [b'0', b'x' | b'X', ..] => (&text[2..], 16),
        [b'0', ..] => (text, 8),
        _ => (text, 10),
    };
    if digits.starts_with('+') { None } else { u32::from_str_radix(digits, radix).ok() }
}

#[cfg(target_os = "linux")]
fn interface_index(name: &str) -> Option<u32> {
    let socket = std::os::unix::net::UnixDatagram::unbound().ok()?;
    rustix::net::netdevice::name_to_index(&socket, name).ok()
}

#[cfg(not(target_os = "linux"))]
fn interface_index(_name: &str) -> Option<u32> {
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_have_the_forms_of_the_c_library() {
        for (rest, expected) in [
            ("192.0.2.1 # router", "192.0.2.1:53"),
            ("\t192.0.2.1\t192.0.2.2", "192.0.2.1:53"),
            ("127.1", "127.0.0.1:53"),
            ("192.0.513", "192.0.2.1:53"),
            ("0xC0.0.02.010", "192.0.2.8:53"),
            ("2001:db8::1 ; router", "[2001:db8::1]:53"),
            ("fe80::1%7", "[fe80::1%7]:53"),
            ("2001:db8::1%no-such-device", "[2001:db8::1]:53"),
            #[cfg(target_os = "linux")]
            ("fe80::1%lo", "[fe80::1%1]:53"),
        ] {
            assert_eq!(nameserver(&format!("nameserver {rest}")), Some(expected.parse().unwrap()), "{rest}");
        }
        for rest in ["", "router", "192.0.2.256", "256.0.2.1", "192.0.2.1.0", "192.0.2.", "192.0.2.08", "+1"] {
            assert_eq!(nameserver(&format!("nameserver {rest}")), None, "{rest}");
        }
    }

    #[test]
    fn a_file_has_one_to_three_resolvers() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("resolv.conf");
        let read = || resolvers(&file).addresses.iter().map(|found| found.ip().to_string()).collect::<Vec<_>>();
        assert_eq!(read(), ["127.0.0.1"]);
        std::fs::write(&file, b"# B\xfcro\n#nameserver 192.0.2.9\nnameserver 192.0.2.1\n").unwrap();
        assert_eq!(read(), ["192.0.2.1"]);
        std::fs::write(&file, ["x", "::2", "::3", "::4", "::5"].map(|it| format!("nameserver {it}\n")).concat())
            .unwrap();
        assert_eq!(read(), ["::2", "::3", "::4"]);
    }

    #[test]
    fn options_can_ask_for_tcp_and_for_more_time() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("resolv.conf");
        for (text, expected) in [
            ("#options use-vc timeout:9", (false, 5)),
            ("options edns0 timeout:1", (false, 5)),
            ("options rotate\noptions\tuse-vc timeout:99", (true, 30)),
        ] {
            std::fs::write(&file, text).unwrap();
            let found = resolvers(&file);
            assert_eq!((found.needs_stream, found.timeout.as_secs()), expected, "{text}");
        }
    }
}
