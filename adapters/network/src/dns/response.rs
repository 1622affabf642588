//! Responses to DNS queries, from bytes to bytes.

use super::zone::{QueryType, RecordData, Zone};
use dns_wire::base::iana::{Class, Opcode, Rcode, Rtype};
use dns_wire::base::message_builder::{AdditionalBuilder, AnswerBuilder, PushError, StaticCompressor};
use dns_wire::base::name::FromStrError;
use dns_wire::base::{Message, MessageBuilder, Name, Serial, ToName, Ttl};
use dns_wire::rdata::{A, Aaaa, Cname, Ptr, Soa, Srv, Txt};
use std::net::{Ipv4Addr, SocketAddr};

/// TTL of records: short, since pods come and go.
const TTL: Ttl = Ttl::from_secs(5);
/// Maximum size of a datagram for clients without EDNS (RFC 1035, 4.2.1).
const MAX_DATAGRAM: usize = 512;
/// EDNS buffer size that is offered to clients, and the maximum size of a datagram: it passes
/// unfragmented everywhere (DNS flag day 2020).
const EDNS_PAYLOAD: u16 = 1232;
/// Size of the OPT record, which ends the response to a client with EDNS.
const OPT_SIZE: usize = 11;

/// The result of handling a message.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Reply {
    /// Send this response.
    Response(Vec<u8>),
    /// Forward the query: the name is outside the cluster's zone.
    Forward,
    /// Forward this other query, for the target of an alias, then call [`respond_with`].
    Follow(Vec<u8>),
    /// Ignore the message: it is not a query.
    Ignore,
}

/// The transport of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Transport {
    Datagram,
    Stream,
}

type Target = StaticCompressor<Vec<u8>>;

/// Responds to a query from the zone, if the name belongs to it.
pub(super) fn respond(query: &[u8], zone: &Zone, transport: Transport) -> Reply {
    respond_with(query, zone, transport, None)
}

/// Like [`respond`], for a client that may be a pod of a Compose project.
pub(super) fn respond_to(client: SocketAddr, query: &[u8], zone: &Zone, transport: Transport) -> Reply {
    match client {
        SocketAddr::V4(client) if zone.projects.pod_at(*client.ip()).is_some() => {
            respond_in_project(*client.ip(), query, zone, transport).unwrap_or_else(|| respond(query, zone, transport))
        }
        SocketAddr::V4(_) | SocketAddr::V6(_) => respond(query, zone, transport),
    }
}

fn respond_in_project(source: Ipv4Addr, query: &[u8], zone: &Zone, transport: Transport) -> Option<Reply> {
    let message = Message::from_octets(query).ok()?;
    let question = message.sole_question().ok()?;
    if message.header().qr() || message.header().opcode() != Opcode::QUERY || question.qclass() != Class::IN {
        return None;
    }
    let records = zone.find_in_project(source, &normalized(question.qname()), query_type(question.qtype()))?;
    encode_response(&message, zone, Some(&records), transport).ok().map(Reply::Response)
}

/// Like [`respond`], with the response to a [`Reply::Follow`]; empty if there was none.
pub(super) fn respond_with(query: &[u8], zone: &Zone, transport: Transport, followed: Option<&[u8]>) -> Reply {
    let Ok(message) = Message::from_octets(query) else { return Reply::Ignore };
    if message.header().qr() {
        return Reply::Ignore;
    }
    if message.header().opcode() != Opcode::QUERY {
        return error_response(&message, Rcode::NOTIMP);
    }
    let Ok(question) = message.sole_question() else { return error_response(&message, Rcode::FORMERR) };
    let name = &normalized(question.qname());
    if question.qclass() != Class::IN || !zone.is_authoritative(name) {
        return Reply::Forward;
    }
    let kind = question.qtype();
    if !matches!(kind, Rtype::A | Rtype::AAAA) && zone.has_only_addresses(name) {
        return Reply::Forward;
    }
    let chain = zone.follow(name);
    let aliases = || chain.iter().map(|target| RecordData::Alias((*target).to_owned()));
    let found = match (chain.last(), followed) {
        (None, _) => zone.find(name, query_type(kind)),
        _ if kind == Rtype::CNAME => Some(aliases().take(1).collect()),
        (Some(target), _) if zone.is_authoritative(target) => {
            Some(aliases().chain(zone.find(target, query_type(kind)).unwrap_or_default()).collect())
        }
        // The resolvers of programs do not follow aliases: they expect the addresses behind them.
        (Some(target), None) if matches!(kind, Rtype::A | Rtype::AAAA) => {
            let query = query_for(target, kind, message.header().id());
            return query.map_or_else(|_| error_response(&message, Rcode::SERVFAIL), Reply::Follow);
        }
        (Some(_), followed) => Some(aliases().chain(followed.and_then(addresses_in).unwrap_or_default()).collect()),
    };
    encode_response(&message, zone, found.as_deref(), transport)
        .map_or_else(|_| error_response(&message, Rcode::SERVFAIL), Reply::Response)
}

/// Returns a name in lower case and without the final dot.
fn normalized(name: &impl ToName) -> String {
    name.to_name::<Vec<u8>>().to_string().trim_end_matches('.').to_ascii_lowercase()
}

/// Returns the name that a query asks for.
pub(super) fn queried_name(query: &[u8]) -> Option<String> {
    let message = Message::from_octets(query).ok()?;
    let question = message.first_question()?;
    Some(normalized(question.qname()))
}

/// Returns a response, or one that tells the client to use TCP if it takes no datagram of that size.
pub(super) fn fit_into_datagram(response: Vec<u8>, query: &[u8]) -> Option<Vec<u8>> {
    let query = Message::from_octets(query).ok()?;
    let offered = query.opt().map_or(0, |opt| usize::from(opt.udp_payload_size().min(EDNS_PAYLOAD)));
    if response.len() <= offered.max(MAX_DATAGRAM) {
        return Some(response);
    }
    let mut truncated = MessageBuilder::new_vec().start_error(&query, Rcode::NOERROR);
    truncated.header_mut().set_ra(true);
    truncated.header_mut().set_tc(true);
    Some(truncated.finish())
}

fn query_for(name: &str, kind: Rtype, id: u16) -> Result<Vec<u8>, EncodeError> {
    let mut query = MessageBuilder::new_vec().question();
    query.header_mut().set_id(id);
    query.header_mut().set_rd(true);
    query.push((Name::vec_from_str(name)?, kind))?;
    Ok(query.finish())
}

/// Returns the addresses in a response, without the aliases that lead to them.
fn addresses_in(response: &[u8]) -> Option<Vec<RecordData>> {
    let message = Message::from_octets(response).ok()?;
    let v4 = message.answer().ok()?.limit_to::<A>().map_while(Result::ok);
    let v6 = message.answer().ok()?.limit_to::<Aaaa>().map_while(Result::ok);
    let v4 = v4.map(|record| RecordData::Address(record.data().addr()));
    Some(v4.chain(v6.map(|record| RecordData::AddressV6(record.data().addr()))).collect())
}

fn query_type(kind: Rtype) -> QueryType {
    match kind {
        Rtype::A => QueryType::Address,
        Rtype::AAAA => QueryType::AddressV6,
        Rtype::SRV => QueryType::Service,
        Rtype::PTR => QueryType::Pointer,
        Rtype::TXT => QueryType::Text,
        Rtype::ANY => QueryType::Any,
        _ => QueryType::Other,
    }
}

/// Returns an error response with this code.
pub(super) fn error_response(message: &Message<&[u8]>, code: Rcode) -> Reply {
    let mut response = MessageBuilder::new_vec().start_error(message, code);
    response.header_mut().set_ra(true);
    Reply::Response(response.finish())
}

/// Reasons why a response cannot be written.
#[derive(Debug)]
enum EncodeError {
    Full,
    Name,
}

impl From<PushError> for EncodeError {
    fn from(_: PushError) -> Self {
        EncodeError::Full
    }
}

impl From<FromStrError> for EncodeError {
    fn from(_: FromStrError) -> Self {
        EncodeError::Name
    }
}

fn encode_response(
    message: &Message<&[u8]>,
    zone: &Zone,
    found: Option<&[RecordData]>,
    transport: Transport,
) -> Result<Vec<u8>, EncodeError> {
    let edns_size = message.opt().map(|opt| usize::from(opt.udp_payload_size()));
    let mut builder = MessageBuilder::from_target(StaticCompressor::new(Vec::new())).map_err(|_| EncodeError::Full)?;
    if transport == Transport::Datagram {
        let max_size =
            edns_size.map_or(MAX_DATAGRAM, |size| size.clamp(MAX_DATAGRAM, usize::from(EDNS_PAYLOAD)) - OPT_SIZE);
        builder.set_push_limit(max_size);
    }
    let code = if found.is_some() { Rcode::NOERROR } else { Rcode::NXDOMAIN };
    let mut answer = builder.start_answer(message, code)?;
    answer.header_mut().set_aa(true);
    answer.header_mut().set_ra(true);
    let records = found.unwrap_or_default();
    let mut complete = true;
    let mut owner: Name<Vec<u8>> = message.sole_question().map_err(|_| EncodeError::Name)?.qname().to_name();
    for data in records {
        if let Err(EncodeError::Full) = push_record(&mut answer, &owner, data) {
            complete = false;
            break;
        }
        if let RecordData::Alias(target) = data {
            owner = Name::vec_from_str(target)?;
        }
    }
    answer.header_mut().set_tc(!complete);
    let mut additional = if records.is_empty() { authority(answer, zone)? } else { answer.additional() };
    for data in records.iter().filter(|_| complete) {
        // Clients query for the addresses that do not fit.
        if let RecordData::Service(_, name, address) = data
            && additional.push((Name::vec_from_str(name)?, TTL, A::new(*address))).is_err()
        {
            break;
        }
    }
    if edns_size.is_some() {
        additional.as_builder_mut().clear_push_limit();
        additional.opt(|opt| {
            opt.set_udp_payload_size(EDNS_PAYLOAD);
            Ok(())
        })?;
    }
    Ok(additional.finish().into_target())
}

fn push_record(answer: &mut AnswerBuilder<Target>, name: &Name<Vec<u8>>, data: &RecordData) -> Result<(), EncodeError> {
    match data {
        RecordData::Address(address) => answer.push((name, TTL, A::new(*address)))?,
        RecordData::AddressV6(address) => answer.push((name, TTL, Aaaa::new(*address)))?,
        RecordData::Alias(target) => answer.push((name, TTL, Cname::new(Name::vec_from_str(target)?)))?,
        // All pods have equal priority and weight.
        RecordData::Service(port, target, _) => {
            answer.push((name, TTL, Srv::new(0, 100, *port, Name::vec_from_str(target)?)))?;
        }
        RecordData::Pointer(target) => answer.push((name, TTL, Ptr::new(Name::vec_from_str(target)?)))?,
        RecordData::Text(text) => {
            let text = Txt::<Vec<u8>>::build_from_slice(text.as_bytes()).map_err(|_| EncodeError::Name)?;
            answer.push((name, TTL, text))?;
        }
    }
    Ok(())
}

/// Adds the SOA record, which limits how long a response without records may be cached (RFC 2308).
fn authority(answer: AnswerBuilder<Target>, zone: &Zone) -> Result<AdditionalBuilder<Target>, EncodeError> {
    let mut authority = answer.authority();
    let domain = Name::vec_from_str(zone.domain())?;
    let host = format!("ns.dns.{}", zone.domain());
    let hostmaster = format!("hostmaster.{}", zone.domain());
    let host = Name::vec_from_str(&host)?;
    let hostmaster = Name::vec_from_str(&hostmaster)?;
    let refresh = Ttl::from_secs(7200);
    let retry = Ttl::from_secs(1800);
    let expire = Ttl::from_secs(86400);
    authority.push((domain, TTL, Soa::new(host, hostmaster, Serial::from(1), refresh, retry, expire, TTL)))?;
    Ok(authority.additional())
}

/// Returns a query as clients send it. `payload` is their EDNS buffer size.
#[cfg(test)]
pub(super) fn query(name: &str, kind: Rtype, payload: Option<u16>) -> Vec<u8> {
    let mut query = MessageBuilder::new_vec().question();
    query.header_mut().set_id(7);
    query.header_mut().set_rd(true);
    query.push((Name::vec_from_str(name).expect("a name"), kind)).expect("fits");
    let mut additional = query.additional();
    if let Some(size) = payload {
        additional
            .opt(|opt| {
                opt.set_udp_payload_size(size);
                Ok(())
            })
            .expect("fits");
    }
    additional.finish()
}

/// Returns the response code, whether the response was truncated, and its addresses.
#[cfg(test)]
pub(super) fn addresses(response: &[u8]) -> (Rcode, bool, Vec<Ipv4Addr>) {
    let message = Message::from_octets(response).expect("a message");
    let records = message.answer().expect("valid").limit_to::<A>();
    let found = records.map(|record| record.expect("valid").data().addr()).collect();
    (message.header().rcode(), message.header().tc(), found)
}
