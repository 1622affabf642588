//! Message routing: the mailboxes of pods and the endpoints of Services, by namespace and name.
//!
//! An [`Address`] is looked up once, and then follows all changes: replaced pods, and changed
//! endpoints of a Service. Sending takes two short read locks, which are not held across an await,
//! and does not access the store. Messages do not leave the process.

use super::address::{Address, Target};
use super::message::Message;
use super::routes::{Balance, Endpoints, Routes};
use super::slot::Slot;
use serde_json::Value;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::{
    Clock, Entropy, MessageError, Messenger, Meter, Page, Recipient, RecipientKind, Spawner,
};

/// Routes all messages of a cluster within this process. Clones share the same state.
#[derive(Clone)]
pub struct Switchboard(Arc<Routes>);

impl fmt::Debug for Switchboard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Switchboard").finish_non_exhaustive()
    }
}

impl Switchboard {
    /// Creates an empty switchboard. `spawner` runs its timeout task while there are pending
    /// requests.
    pub fn new(clock: Arc<dyn Clock>, entropy: Arc<dyn Entropy>, spawner: Arc<dyn Spawner>) -> Self {
        Switchboard(Arc::new(Routes::new(clock, entropy, spawner)))
    }

    /// Returns the mailbox of a pod name.
    pub(crate) fn slot(&self, namespace: &str, name: &str) -> Arc<Slot> {
        self.0.slot(&Recipient::pod(namespace, name))
    }

    /// Sets the ready pods of a Service, by name. Pods of other processes are ignored.
    pub fn set_service<'a>(
        &self,
        namespace: &str,
        name: &str,
        balance: Balance,
        pods: impl IntoIterator<Item = &'a str>,
    ) {
        let endpoints: Endpoints = pods.into_iter().map(|pod| self.slot(namespace, pod)).collect();
        let route = self.0.route(&Recipient::service(namespace, name));
        *route.endpoints.write() = Some((balance, endpoints));
    }

    /// Removes a Service. Its addresses stay valid, and work again if a Service with the same name
    /// is created.
    pub fn remove_service(&self, namespace: &str, name: &str) {
        if let Some(route) = self.0.find_route(&Recipient::service(namespace, name)) {
            *route.endpoints.write() = None;
        }
    }

    /// Forwards an unread message of an ended function to another endpoint of its Service. A
    /// message to a pod is dropped, which notifies the requester.
    pub(crate) fn forward_to_service(&self, message: Message) {
        let Some(number) = message.service() else { return };
        let Some(route) = self.0.route_by_number(number) else { return };
        let address = Address::new(self.0.clone(), Target::Service(route.clone()), None);
        // If all others are full, the message is lost, since this function must not wait.
        let _lost = address.offer_any(&route, message);
    }

    /// Returns the address of a pod or Service, whether or not it exists yet.
    pub fn address(&self, to: &Recipient) -> Address {
        self.address_from(to, None)
    }

    /// Returns an address as [`Switchboard::address`] does, for a sending pod.
    pub(crate) fn address_from(&self, to: &Recipient, from: Option<Arc<Slot>>) -> Address {
        let target = match to.kind {
            RecipientKind::Pod => Target::Pod(self.0.slot(to)),
            RecipientKind::Service => Target::Service(self.0.route(to)),
        };
        Address::new(self.0.clone(), target, from)
    }

    /// Returns the address of a known name. Unlike [`Switchboard::address`], does not add unknown
    /// ones.
    fn find_address(&self, to: &Recipient) -> Option<Address> {
        let target = match to.kind {
            RecipientKind::Pod => Target::Pod(self.0.find_slot(to)?),
            RecipientKind::Service => Target::Service(self.0.find_route(to)?),
        };
        Some(Address::new(self.0.clone(), target, None))
    }
}

#[async_trait::async_trait]
impl Messenger for Switchboard {
    async fn ask(&self, to: &Recipient, value: Value, within: Duration) -> Result<Value, MessageError> {
        let address = self.find_address(to).ok_or_else(|| MessageError::NotFound(to.clone()))?;
        address.within(within).ask(value).await
    }

    async fn send(&self, to: &Recipient, value: Value, within: Duration) -> Result<(), MessageError> {
        let address = self.find_address(to).ok_or_else(|| MessageError::NotFound(to.clone()))?;
        address.within(within).send(value).await
    }
}

/// Exports the number of failed messages by reason.
impl Meter for Switchboard {
    fn read(&self, page: &mut dyn Page) {
        self.0.failures.export(page);
    }
}
