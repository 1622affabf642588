//! Checks this host's contact with the API, and reports its standing in the Services' conditions.

use super::{Announcer, Shared};
use crate::events::COMPONENT;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Part, Selection, WriteOptions};
use steersman_application::network::services::{Standing, announcement_report};
use steersman_domain::meta::set_condition;
use steersman_domain::ports::Scope;
use steersman_domain::selector::{FieldRequirement, FieldSelector};
use steersman_domain::{Kind, Object, Service};

const INTERVAL: Duration = Duration::from_secs(1);
/// A request to a dead server would otherwise hide that another server is reachable.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) async fn run(announcer: &Announcer, shared: &Mutex<Shared>) {
    let clock = &announcer.clock;
    let mut reported = BTreeMap::new();
    loop {
        let round = async {
            read_own_node(announcer).await?;
            shared.lock().contact.renew(clock.monotonic());
            let standings = shared.lock().standings.clone();
            report(announcer, standings, &mut reported).await;
            Ok::<(), ApiError>(())
        };
        tokio::select! {
            _ = round => {}
            () = clock.sleep(REQUEST_TIMEOUT) => continue,
        }
        clock.sleep(INTERVAL).await;
    }
}

/// Reads are linearizable, so this also fails on a server that has lost its quorum.
async fn read_own_node(announcer: &Announcer) -> Result<(), ApiError> {
    let named = FieldRequirement { path: "metadata.name".into(), value: announcer.node.as_str().into(), equal: true };
    let selection =
        Selection { scope: Scope::kind(Kind::Node), fields: FieldSelector(vec![named]), ..Selection::default() };
    announcer.client.list(&selection).await.map(drop)
}

/// Writes the conditions that have changed. A write that fails is repeated in the next round.
async fn report(
    announcer: &Announcer,
    standings: BTreeMap<Ipv4Addr, Standing>,
    reported: &mut BTreeMap<Ipv4Addr, Standing>,
) {
    reported.retain(|address, standing| standings.get(address) == Some(standing));
    let options = WriteOptions { field_manager: COMPONENT.into(), ..WriteOptions::default() };
    for (address, standing) in standings {
        let candidacy = announcer.candidacies.borrow().get(&address).cloned().unwrap_or_default();
        let is_new = !reported.contains_key(&address);
        let mut is_complete = true;
        for service in candidacy.services {
            let now = announcer.clock.now().truncated();
            let Some(condition) = announcement_report(&service, &announcer.node, &standing, is_new, now) else {
                continue;
            };
            let mut changed = Service::clone(&service);
            set_condition(&mut changed.status.conditions, condition);
            is_complete &=
                announcer.client.update(Object::Service(Arc::new(changed)), Part::Status, &options).await.is_ok();
        }
        if is_complete {
            reported.insert(address, standing);
        }
    }
}
