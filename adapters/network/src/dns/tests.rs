use super::response::{Reply, Transport, addresses, fit_into_datagram, query, respond, respond_with};
use super::zone::{QueryType, RecordData};
use super::{CustomNames, DnsServer, NamedEndpoint, NamedPort, NamedService, Zone};
use crate::proxy::{Protocol, ServiceKey};
use dns_wire::base::Message;
use dns_wire::base::iana::{Rcode, Rtype};
use std::net::Ipv4Addr;
use std::time::Duration;
use tokio::net::{TcpStream, UdpSocket};

fn port(name: &str, port: u16) -> NamedPort {
    NamedPort { name: name.into(), protocol: Protocol::Tcp, port }
}

/// Returns a zone with a Service that has an address, and a headless one with three pods.
fn zone() -> Zone {
    let mut zone = Zone::new("cluster.local");
    let address = Ipv4Addr::new(127, 64, 0, 9);
    zone.put(&ServiceKey::new("default", "web"), NamedService::Virtual { address, ports: vec![port("http", 80)] });
    let endpoint = |n: u8| NamedEndpoint {
        host: format!("db-{n}").into(),
        address: Ipv4Addr::new(127, 72, 0, n + 1),
        ports: vec![port("sql", 5432)],
    };
    zone.put(&ServiceKey::new("data", "db"), NamedService::Headless((0..3).map(endpoint).collect()));
    zone
}

#[test]
fn names_resolve_as_the_schema_specifies() {
    let zone = zone();
    let pod = |n: u8| RecordData::Address(Ipv4Addr::new(127, 72, 0, n));
    let web = Ipv4Addr::new(127, 64, 0, 9);
    let sql = |n: u8| {
        RecordData::Service(5432, format!("db-{n}.db.data.svc.cluster.local"), Ipv4Addr::new(127, 72, 0, n + 1))
    };
    let table: Vec<(&str, QueryType, Option<Vec<RecordData>>)> = vec![
        ("web.default.svc.cluster.local", QueryType::Address, Some(vec![RecordData::Address(web)])),
        ("127-72-0-1.data.pod.cluster.local", QueryType::Address, Some(vec![pod(1)])),
        ("web.data.pod.cluster.local", QueryType::Address, None),
        ("web.default.svc.cluster.local", QueryType::Other, Some(vec![])),
        (
            "_http._tcp.web.default.svc.cluster.local",
            QueryType::Service,
            Some(vec![RecordData::Service(80, "web.default.svc.cluster.local".into(), web)]),
        ),
        ("_http._udp.web.default.svc.cluster.local", QueryType::Service, None),
        ("db.data.svc.cluster.local", QueryType::Address, Some(vec![pod(1), pod(2), pod(3)])),
        ("db-1.db.data.svc.cluster.local", QueryType::Address, Some(vec![pod(2)])),
        ("db-7.db.data.svc.cluster.local", QueryType::Address, None),
        ("_sql._tcp.db.data.svc.cluster.local", QueryType::Service, Some(vec![sql(0), sql(1), sql(2)])),
        ("db-0.web.default.svc.cluster.local", QueryType::Address, None),
        ("data.svc.cluster.local", QueryType::Address, Some(vec![])),
        ("none.svc.cluster.local", QueryType::Address, None),
        ("cluster.local", QueryType::Address, Some(vec![])),
        ("dns-version.cluster.local", QueryType::Text, Some(vec![RecordData::Text("1.1.0")])),
        (
            "9.0.64.127.in-addr.arpa",
            QueryType::Pointer,
            Some(vec![RecordData::Pointer("web.default.svc.cluster.local".into())]),
        ),
        (
            "2.0.72.127.in-addr.arpa",
            QueryType::Pointer,
            Some(vec![RecordData::Pointer("db-1.db.data.svc.cluster.local".into())]),
        ),
    ];
    for (name, sought, expected) in table {
        assert_eq!(zone.find(name, sought), expected, "{name} {sought:?}");
    }
    for (name, own) in [
        ("a.cluster.local", true),
        ("notcluster.local", false),
        ("example.org", false),
        ("1.0.0.127.in-addr.arpa", false),
    ] {
        assert_eq!(zone.is_authoritative(name), own, "{name}");
    }
}

#[test]
fn further_names_hold_in_the_namespace_of_their_service() {
    let mut zone = zone();
    let [web, twin] = ["web", "twin"].map(|name| ServiceKey::new("default", name));
    let [of_web, of_twin] = [9, 10].map(|host| Ipv4Addr::new(127, 64, 0, host));
    zone.put(&twin, NamedService::Virtual { address: of_twin, ports: Vec::new() });
    zone.set_further_names(&web, &["My_Web", "www.example.org", "shared"]);
    zone.set_further_names(&twin, &["shared", "web"]);
    let found = |zone: &Zone, name: &str| zone.find(&format!("{name}.svc.cluster.local"), QueryType::Address);
    let only_web = Some(vec![RecordData::Address(of_web)]);
    for name in ["my_web.default", "www.example.org.default", "web.default"] {
        assert_eq!(found(&zone, name), only_web, "{name}");
    }
    assert_eq!(found(&zone, "shared.default"), Some([of_twin, of_web].map(RecordData::Address).to_vec()));
    assert_eq!(zone.find("my_web.default.svc.cluster.local", QueryType::AddressV6), Some(Vec::new()));
    assert_eq!(found(&zone, "my_web.data"), None);
    zone.remove(&twin);
    assert_eq!(found(&zone, "shared.default"), only_web);
    zone.set_further_names(&web, &[]);
    assert_eq!(found(&zone, "my_web.default"), None);
}

#[test]
fn pods_keep_their_names_behind_a_stable_address() {
    let mut zone = zone();
    let stable = Ipv4Addr::new(127, 96, 0, 1);
    zone.set_stable_address(&ServiceKey::new("data", "db"), Some(stable));
    for (name, address) in [("db", stable), ("db-1.db", Ipv4Addr::new(127, 72, 0, 2))] {
        let found = zone.find(&format!("{name}.data.svc.cluster.local"), QueryType::Address);
        assert_eq!(found, Some(vec![RecordData::Address(address)]), "{name}");
    }
}

#[test]
fn addresses_that_moved_keep_their_new_names() {
    let mut zone = zone();
    let old = ServiceKey::new("default", "web");
    let new = ServiceKey::new("default", "heir");
    let address = Ipv4Addr::new(127, 64, 0, 9);
    zone.put(&new, NamedService::Virtual { address, ports: Vec::new() });
    zone.remove(&old);
    let heir = Some(vec![RecordData::Pointer("heir.default.svc.cluster.local".into())]);
    assert_eq!(zone.find("9.0.64.127.in-addr.arpa", QueryType::Pointer), heir);
    zone.retain(|key| *key.namespace == *"data");
    assert_eq!(zone.find("9.0.64.127.in-addr.arpa", QueryType::Pointer), None);
    assert!(zone.find("db.data.svc.cluster.local", QueryType::Address).is_some());
}

#[test]
fn large_responses_are_truncated_over_udp_and_complete_over_tcp() {
    let mut zone = Zone::new("cluster.local");
    let endpoint = |n: u8| NamedEndpoint {
        host: format!("p-{n}").into(),
        address: Ipv4Addr::new(127, 72, 1, n),
        ports: Vec::new(),
    };
    zone.put(&ServiceKey::new("default", "many"), NamedService::Headless((0..200).map(endpoint).collect()));
    let resolve = |payload, transport| match respond(
        &query("many.default.svc.cluster.local", Rtype::A, payload),
        &zone,
        transport,
    ) {
        Reply::Response(answer) => (answer.len(), addresses(&answer)),
        other => panic!("{other:?}"),
    };
    let (length, (_, cut, found)) = resolve(None, Transport::Datagram);
    assert!(cut && length <= 512 && found.len() > 20, "{length} {}", found.len());
    let (length, (_, cut, found)) = resolve(Some(4096), Transport::Datagram);
    assert!(cut && length <= 1232 && found.len() > 60, "{length} {}", found.len());
    let (_, (code, cut, found)) = resolve(None, Transport::Stream);
    assert_eq!((code, cut, found.len()), (Rcode::NOERROR, false, 200));
}

#[test]
fn unsupported_queries_are_rejected_forwarded_or_ignored() {
    let zone = zone();
    assert_eq!(respond(b"short", &zone, Transport::Datagram), Reply::Ignore);
    assert_eq!(respond(&query("example.org", Rtype::A, None), &zone, Transport::Datagram), Reply::Forward);
    let mut answered = query("web.default.svc.cluster.local", Rtype::A, None);
    answered[2] |= 0x80;
    assert_eq!(respond(&answered, &zone, Transport::Datagram), Reply::Ignore, "responses are ignored");
    let mut update = query("web.default.svc.cluster.local", Rtype::A, None);
    update[2] |= 5 << 3;
    let Reply::Response(refused) = respond(&update, &zone, Transport::Datagram) else { panic!("an error response") };
    assert_eq!(Message::from_octets(&refused[..]).expect("a message").header().rcode(), Rcode::NOTIMP);
    let mut none = query("web.default.svc.cluster.local", Rtype::A, None);
    none[5] = 0;
    none.truncate(12);
    let Reply::Response(refused) = respond(&none, &zone, Transport::Datagram) else { panic!("an error response") };
    assert_eq!(Message::from_octets(&refused[..]).expect("a message").header().rcode(), Rcode::FORMERR);
}

/// Queries by UDP and by TCP, and waits for both responses.
async fn resolve(server: &DnsServer, query: &[u8]) -> (Vec<u8>, Vec<u8>) {
    let both = async {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("a port");
        socket.connect(server.address()).await.expect("loopback");
        socket.send(query).await.expect("sent");
        let mut datagram = vec![0; 4096];
        let length = socket.recv(&mut datagram).await.expect("a response");
        datagram.truncate(length);
        let mut stream = TcpStream::connect(server.address()).await.expect("it listens");
        super::upstream::write_framed(&mut stream, query).await.expect("sent");
        (datagram, super::upstream::read_framed(&mut stream).await.expect("a response"))
    };
    tokio::time::timeout(Duration::from_secs(20), both).await.expect("answers within 20 s")
}

#[tokio::test]
async fn responds_over_udp_and_tcp() {
    let dir = tempfile::tempdir().expect("a directory");
    let resolv_conf = dir.path().join("resolv.conf");
    // The only resolver is this server itself, by the address of its Service. It must not query
    // itself.
    std::fs::write(&resolv_conf, "search example.org\nnameserver 127.64.0.9\n").expect("written");
    let server = DnsServer::start(zone(), &resolv_conf).await.expect("a port");
    let (datagram, stream) = resolve(&server, &query("WEB.default.svc.cluster.local", Rtype::A, Some(1400))).await;
    let expected = (Rcode::NOERROR, false, vec![Ipv4Addr::new(127, 64, 0, 9)]);
    assert_eq!((addresses(&datagram), addresses(&stream)), (expected.clone(), expected));
    let (datagram, stream) = resolve(&server, &query("example.org", Rtype::A, None)).await;
    assert_eq!((addresses(&datagram).0, addresses(&stream).0), (Rcode::SERVFAIL, Rcode::SERVFAIL));
    server.zone().write().remove(&ServiceKey::new("default", "web"));
    let (datagram, _) = resolve(&server, &query("web.default.svc.cluster.local", Rtype::A, None)).await;
    assert_eq!(addresses(&datagram), (Rcode::NXDOMAIN, false, Vec::new()));
}

#[tokio::test]
async fn custom_names_are_served_and_domains_go_to_their_forwarders() {
    let start = async |hosts: &str, forwarders: &str| {
        let mut custom = CustomNames::default();
        custom.add_hosts(hosts, "cluster.local").unwrap();
        custom.add_forwarders(forwarders, "cluster.local").unwrap();
        let mut zone = zone();
        zone.put_alias(&ServiceKey::new("a", "db"), "db.corp");
        zone.customize(custom);
        DnsServer::start(zone, "/dev/null".as_ref()).await.expect("a port")
    };
    let corporate = start("192.0.2.1 *.corp", "").await;
    let server = start("192.0.2.2 own.corp", &format!("corp {}", corporate.address())).await;
    for (name, kind, expected) in [
        ("OWN.corp", Rtype::A, vec![Ipv4Addr::new(192, 0, 2, 2)]),
        ("own.corp", Rtype::AAAA, vec![]),
        ("other.corp", Rtype::A, vec![Ipv4Addr::new(192, 0, 2, 1)]),
        ("db.a.svc.cluster.local", Rtype::A, vec![Ipv4Addr::new(192, 0, 2, 1)]),
    ] {
        let (datagram, stream) = resolve(&server, &query(name, kind, None)).await;
        let expected = (Rcode::NOERROR, false, expected);
        assert_eq!((addresses(&datagram), addresses(&stream)), (expected.clone(), expected), "{name}");
    }
}

#[test]
fn a_response_from_tcp_that_exceeds_a_datagram_is_truncated() {
    let fitted = |payload| fit_into_datagram(vec![0; 600], &query("example.org", Rtype::A, payload)).unwrap();
    assert_eq!(fitted(Some(1232)).len(), 600);
    assert_eq!(addresses(&fitted(None)), (Rcode::NOERROR, true, Vec::new()));
}

#[test]
fn an_alias_is_answered_with_the_addresses_of_its_target() {
    let mut zone = zone();
    for (name, target) in
        [("inner", "web.default.svc.cluster.local."), ("outer", "web.example"), ("loop", "loop.a.svc.cluster.local")]
    {
        zone.put_alias(&ServiceKey::new("a", name), target);
    }
    let ask = |name: &str, kind, followed: Option<&[u8]>| {
        respond_with(&query(&format!("{name}.a.svc.cluster.local"), kind, None), &zone, Transport::Datagram, followed)
    };
    let check = |reply: Reply, records: u16, expected: &[Ipv4Addr]| {
        let Reply::Response(response) = reply else { panic!("{reply:?}") };
        assert_eq!(addresses(&response), (Rcode::NOERROR, false, expected.to_vec()));
        assert_eq!(Message::from_octets(&response[..]).expect("a message").header_counts().ancount(), records);
        response
    };
    let web = [Ipv4Addr::new(127, 64, 0, 9)];
    let upstream = check(ask("inner", Rtype::A, None), 2, &web);
    check(ask("loop", Rtype::A, None), 8, &[]);
    check(ask("outer", Rtype::CNAME, None), 1, &[]);
    assert_eq!(ask("outer", Rtype::A, None), Reply::Follow(query("web.example", Rtype::A, None)));
    check(ask("outer", Rtype::A, Some(&upstream)), 2, &web);
    check(ask("outer", Rtype::A, Some(&[])), 1, &[]);
}

#[test]
fn the_name_of_the_server_has_its_addresses_here_and_its_other_records_upstream() {
    let mut zone = zone();
    let address = Ipv4Addr::new(203, 0, 113, 7);
    zone.put_server("Example.test.", vec![address.into()]);
    let ask = |name: &str, kind| respond_with(&query(name, kind, None), &zone, Transport::Datagram, None);
    let Reply::Response(response) = ask("example.test", Rtype::A) else { panic!("the query is not answered") };
    assert_eq!(addresses(&response), (Rcode::NOERROR, false, vec![address]));
    assert_eq!(ask("example.test", Rtype::MX), Reply::Forward);
    assert_eq!(ask("www.example.test", Rtype::A), Reply::Forward);
}
