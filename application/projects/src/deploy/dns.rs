//! Checks that the DNS records of a release's hostnames lead to the cluster.
//!
//! A wrong record for a new hostname stops the release, because the site would be unreachable and each failed certificate
//! order counts towards the CA's rate limit. For a hostname that is already live it is only a warning, so that a resolver
//! problem on this machine cannot hold up a fix.

use super::routes::served_hosts;
use crate::errors::{Error, Result};
use crate::host::Host;
use crate::releases::history::History;
use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::time::Duration;
use steersman_application::releases::{Entry, Record};

/// Resolvers give up after about this long, too.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn check(history: History<'_>, record: &Record, addresses: &[IpAddr]) -> Result<()> {
    if addresses.is_empty() {
        return Ok(());
    }
    let host = &history.api.host;
    let mut routes = BTreeMap::new();
    for entry in &record.objects {
        routes.extend(served_hosts(entry).into_iter().filter(|name| is_public(name)).map(|name| (name, entry)));
    }
    let lookups = join_all(routes.keys().map(|name| look_up(host, name))).await;
    let mut refusals = Vec::new();
    for ((name, route), found) in routes.iter().zip(lookups) {
        let Some(problem) = problem(name, found, addresses) else { continue };
        let live = history.live(&route.reference).await?.map(|manifest| Entry { manifest, ..(*route).clone() });
        if live.is_some_and(|live| served_hosts(&live).contains(name)) {
            host.note(format!("Warning: {problem}"));
        } else {
            refusals.push(problem);
        }
    }
    if refusals.is_empty() {
        return Ok(());
    }
    Err(Error::Refused(format!(
        "{}. If visitors come through a proxy or a CDN, or you will switch the records later, add --no-dns-check",
        refusals.join("; ")
    )))
}

fn is_public(name: &str) -> bool {
    !name.is_empty() && !name.contains('*') && name.rsplit('.').next() != Some("localhost")
}

async fn look_up(host: &Host, name: &str) -> io::Result<Vec<IpAddr>> {
    let lookup = host.timeout(LOOKUP_TIMEOUT, host.workspace.resolve(name)).await;
    lookup.unwrap_or_else(|| Err(io::ErrorKind::TimedOut.into()))
}

/// Says what to change, unless all of a name's records point to the cluster.
fn problem(name: &str, found: io::Result<Vec<IpAddr>>, cluster: &[IpAddr]) -> Option<String> {
    let target = |is_ipv4: bool| cluster.iter().find(|address| address.is_ipv4() == is_ipv4);
    let main = target(true).or(cluster.first())?;
    let kind = |address: &IpAddr| if address.is_ipv4() { "A" } else { "AAAA" };
    let found = match found {
        Ok(found) => found,
        Err(error) => {
            return Some(format!("{name} does not resolve ({error}): add an {} record for {main}", kind(main)));
        }
    };
    let wrong = found.iter().filter(|address| !cluster.contains(address)).map(|address| {
        let remedy = match target(address.is_ipv4()) {
            Some(right) => format!("change it to {right}"),
            None if found.iter().any(|other| kind(other) == kind(main)) => "delete it".to_owned(),
            None => format!("replace it with an {} record for {main}", kind(main)),
        };
        format!("the {} record of {name} points to {address}, which is not this cluster: {remedy}", kind(address))
    });
    Some(Vec::from_iter(wrong).join("; ")).filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(list: &str) -> Vec<IpAddr> {
        list.split(' ').map(|address| address.parse().unwrap()).collect()
    }

    #[test]
    fn each_wrong_record_gets_its_remedy() {
        for (records, cluster, ending) in [
            ("192.0.2.1", "192.0.2.1 192.0.2.2 2001:db8::1", None),
            ("192.0.2.2 2001:db8::1", "192.0.2.1 192.0.2.2 2001:db8::1", None),
            (
                "192.0.2.1 192.0.2.9",
                "192.0.2.1",
                Some("points to 192.0.2.9, which is not this cluster: change it to 192.0.2.1"),
            ),
            ("192.0.2.1 2001:db8::9", "192.0.2.1 2001:db8::1", Some("change it to 2001:db8::1")),
            ("192.0.2.1 2001:db8::9", "192.0.2.1", Some("delete it")),
            ("2001:db8::9", "192.0.2.1", Some("replace it with an A record for 192.0.2.1")),
        ] {
            let found = problem("shop.example.com", Ok(addresses(records)), &addresses(cluster));
            assert_eq!(found.is_some(), ending.is_some(), "{records}: {found:?}");
            assert!(found.as_deref().unwrap_or_default().ends_with(ending.unwrap_or_default()), "{found:?}");
        }
        let missing = problem("shop.example.com", Err(io::ErrorKind::NotFound.into()), &addresses("192.0.2.1"));
        assert!(missing.unwrap().ends_with("add an A record for 192.0.2.1"));
    }

    #[test]
    fn wildcards_and_local_names_have_no_records_to_check() {
        assert_eq!(
            ["shop.example.com", "*.example.com", "shop.localhost", ""].map(is_public),
            [true, false, false, false]
        );
    }
}
