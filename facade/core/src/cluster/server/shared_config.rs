//! The settings that all servers of one database must share: the range of Service addresses and the
//! certificate authority (CA).
//!
//! The first server writes them to the database. The private key of the CA is never stored there:
//! it is copied from one data directory to the next.

use super::{DataDirLease, StartError};
use std::sync::Arc;
use steersman_application::authority::{CERTIFICATES, shared_settings};
use steersman_application::client::ApiError;
use steersman_domain::ports::{Clock, Entropy, Rejected, Store, Txn};
use steersman_domain::{ConfigMap, Resource as _, Stored};
use steersman_driver::api::ServiceCidr;
use steersman_http::auth::pki::{Authority, fingerprint};
use steersman_store::StateFile;

const CIDR: &str = "serviceCidr";

/// Reads the shared settings, or writes them if this server is the first. Returns the range of
/// Service addresses. A server that runs alone replaces settings that came with restored objects.
///
/// # Errors
/// When this server has a different certificate authority.
pub(super) async fn load_or_create(
    store: &dyn Store,
    clock: &dyn Clock,
    entropy: &dyn Entropy,
    data_dir: &DataDirLease,
    authority: &Authority,
    cidr: ServiceCidr,
    is_single: bool,
) -> Result<ServiceCidr, StartError> {
    let key = shared_settings();
    store.fresh().await.map_err(ApiError::from)?;
    let stored = store.get(&key, None).await.map_err(ApiError::from)?;
    let is_foreign = stored.as_ref().is_some_and(|stored| is_single && !is_trusted(stored, authority));
    if stored.is_none() || is_foreign {
        let mut map = stored
            .as_ref()
            .and_then(|stored| stored.typed::<ConfigMap>())
            .map(|map| ConfigMap::clone(map))
            .unwrap_or_default();
        if stored.is_none() {
            (map.metadata.namespace, map.metadata.name) = (key.namespace.clone(), key.name.clone());
            (map.metadata.uid, map.metadata.creation_timestamp) = (entropy.uid(), Some(clock.now().truncated()));
        }
        map.data =
            [(CERTIFICATES, authority.certificate().into()), (CIDR, cidr.to_string().into())].into_iter().collect();
        let map = ConfigMap::into_object(Arc::new(map));
        let write = match stored {
            None => Txn::create(key.clone(), map, clock.now()),
            Some(stored) => Txn::replace(key.clone(), stored.revision, map, clock.now()),
        };
        match store.commit(vec![write]).await.map_err(ApiError::from)?.pop() {
            Some(Ok(_)) => return Ok(cidr),
            // Another server wrote them first.
            Some(Err(Rejected::Exists(_))) => {}
            other => return Err(ApiError::Unavailable(format!("unexpected response from the store: {other:?}")).into()),
        }
    }
    let stored = store.get(&key, None).await.map_err(ApiError::from)?.ok_or(ApiError::NotFound(key))?;
    if !is_trusted(&stored, authority) {
        return Err(StartError::OtherAuthority(data_dir.dir.path().to_owned()));
    }
    Ok(ServiceCidr::parse(&read(&stored, CIDR))?)
}

/// Returns whether this server trusts the CA that issues for the others.
fn is_trusted(stored: &Stored, authority: &Authority) -> bool {
    authority.trusts(&fingerprint(&read(stored, CERTIFICATES)))
}

/// Returns a saved state without the shared settings, for servers that create new ones: the former
/// keys may be lost.
pub(super) fn without_shared_config(state: &StateFile) -> StateFile {
    let mut state = state.clone();
    state.objects.retain(|object| object.key != shared_settings());
    state
}

fn read(stored: &Stored, name: &str) -> String {
    let map = stored.typed::<ConfigMap>();
    map.and_then(|map| map.data.get(name)).map(ToString::to_string).unwrap_or_default()
}
