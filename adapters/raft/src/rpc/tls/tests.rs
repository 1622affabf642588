//! Tests of three members over real connections, and of rejected clients.

use super::*;
use crate::rpc::messages::{RaftRequest, RaftResponse};
use crate::testing::{SimulatedDisk, host};
use crate::{Settings, Timing};
use rcgen::{BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair};
use std::cell::RefCell;
use steersman_domain::ports::{Consensus, ConsensusRole, Store};
use steersman_domain::testing::{consensus, store};

struct Authority(String, Issuer<'static, KeyPair>);

impl Authority {
    fn new() -> Self {
        let key = KeyPair::generate().expect("a key");
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        let certificate = params.self_signed(&key).expect("signed");
        Authority(certificate.pem(), Issuer::new(params, key))
    }

    fn keys(&self, id: MemberId) -> PeerKeys {
        let key = KeyPair::generate().expect("a key");
        let mut params = CertificateParams::new(vec![PeerKeys::name(id)]).expect("a name");
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
        let certificate = params.signed_by(&key, &self.1).expect("signed");
        PeerKeys { authority: self.0.clone(), certificate: certificate.pem(), key: key.serialize_pem() }
    }
}

/// Returns three members, each with a running server. The first has bootstrapped the cluster, and
/// all know the leader. They replace those in `running`, whose heartbeats would slow them down.
async fn start_three(authority: &Authority, running: &RefCell<Vec<Member>>) -> Vec<Member> {
    for member in running.take() {
        member.close().await;
    }
    let mut members = Vec::new();
    let mut peers = BTreeMap::new();
    for id in 1..=3 {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("bound").to_string();
        let peer = Peer { name: format!("server-{id}").as_str().into(), address: address.as_str().into() };
        peers.insert(id, peer.clone());
        let keys = authority.keys(id);
        let way = Arc::new(TlsPeers::new(&keys).expect("keys"));
        let disk = Arc::new(SimulatedDisk::new());
        let host = host(id);
        let timing = Timing::default();
        let settings = Settings { id, peer, disk, keys: None, host, peers: way, timing };
        let member = Member::open(settings).await.expect("new");
        members.push(member.clone());
        tokio::spawn(async move { serve(listener, member, &keys).await });
    }
    members[0].bootstrap(peers).await.expect("not initialized yet");
    for member in &members {
        member.fresh().await.expect("a leader is elected");
    }
    running.replace(members.clone());
    members
}

#[tokio::test(flavor = "multi_thread")]
async fn three_conform_as_a_group() {
    let authority = Authority::new();
    let running = RefCell::default();
    let open = async || {
        start_three(&authority, &running)
            .await
            .into_iter()
            .map(|member| Arc::new(member) as Arc<dyn Consensus>)
            .collect()
    };
    consensus::conformance(open).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_conforms_as_a_store() {
    let authority = Authority::new();
    let running = RefCell::default();
    let open = async || {
        for member in start_three(&authority, &running).await {
            if member.state().await.role == ConsensusRole::Follower {
                return Arc::new(member) as Arc<dyn Store>;
            }
        }
        panic!("all of them lead");
    };
    store::conformance(open).await;
}

#[tokio::test]
async fn non_members_are_rejected() {
    let authority = Authority::new();
    let other = Authority::new();
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("bound").to_string();
    let peer = Peer { name: "a".into(), address: address.as_str().into() };
    let keys = authority.keys(1);
    let disk = Arc::new(SimulatedDisk::new());
    let peers = Arc::new(TlsPeers::new(&keys).expect("keys"));
    let host = host(1);
    let timing = Timing::default();
    let settings = Settings { id: 1, peer: peer.clone(), disk, keys: None, host, peers, timing };
    let member = Member::open_single(settings).await.expect("new");
    tokio::spawn(async move { serve(listener, member, &keys).await });
    let call = async |keys: PeerKeys, to| {
        TlsPeers::new(&keys).expect("keys").call(to, &peer, RaftRequest::ReadIndex.encode()).await
    };
    let response = call(authority.keys(2), 1).await.expect("a member is accepted");
    assert!(RaftResponse::decode(&response).is_ok(), "{response:?}");
    let wrong_member = call(authority.keys(2), 3).await.expect_err("it is member 1 that answers there").to_string();
    assert!(wrong_member.contains("member 3 (a) at 127.0.0.1"), "{wrong_member}");
    let trusts_it = PeerKeys { authority: authority.keys(1).authority, ..other.keys(2) };
    call(trusts_it, 1).await.expect_err("another authority signed it");
    call(other.keys(2), 1).await.expect_err("and it trusts another one");
    let mut plain = TcpStream::connect(&address).await.expect("it listens");
    send(&mut plain, &RaftRequest::ReadIndex.encode()).await.expect("sent");
    // A TLS alert may arrive, but no response.
    let mut rest = Vec::new();
    let _ended = plain.read_to_end(&mut rest).await;
    assert!(rest.get(4..).is_none_or(|rest| RaftResponse::decode(rest).is_err()), "{rest:?}");
}
