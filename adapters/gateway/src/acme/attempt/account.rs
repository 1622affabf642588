//! The account with which a namespace orders. Let's Encrypt admits few accounts for one address, so the cluster has
//! one. A namespace keeps the account that an earlier release has registered for it, since CAA records and raised
//! limits may name that account.

use super::Attempt;
use crate::acme::error::Error;
use crate::acme::limits::Action;
use crate::acme::periods::THREE_HOURS;
use crate::acme::secrets::value;
use instant_acme::{Account, Identifier, NewAccount, NewOrder, Order};
use steersman_application::gateway::ENTRY_NAMESPACE;
use steersman_domain::{Key, Kind};

/// The name of the Secret with the account of the cluster. That of a namespace also has a dot and the namespace.
const SECRET: &str = "steersman-acme-account";
const DATA_KEY: &str = "account";

/// An account, and its Secret.
pub(super) struct Signer {
    pub(super) account: Account,
    /// True for the account of the cluster.
    pub(super) is_shared: bool,
    secret: Key,
}

impl Attempt<'_> {
    /// Returns the account for the namespace, and registers one if there is none at this authority.
    pub(super) async fn signer(&mut self) -> Result<Signer, Error> {
        let own = Key::new(Kind::Secret, ENTRY_NAMESPACE, &format!("{SECRET}.{}", self.record.namespace));
        if let Some(account) = self.stored_account(&own).await? {
            return Ok(Signer { account, is_shared: false, secret: own });
        }
        let secret = Key::new(Kind::Secret, ENTRY_NAMESPACE, SECRET);
        let account = match self.stored_account(&secret).await? {
            Some(account) => account,
            None => self.register(&secret).await?,
        };
        Ok(Signer { account, is_shared: true, secret })
    }

    async fn stored_account(&self, key: &Key) -> Result<Option<Account>, Error> {
        let secrets = &self.context.secrets;
        let Some(secret) = secrets.get(key).await?.filter(|secret| secrets.is_current(secret)) else { return Ok(None) };
        let Ok(credentials) = serde_json::from_slice(&value(&secret, DATA_KEY)) else {
            return Err(Error::UnusableAccount(key.name.clone()));
        };
        Ok(Some(Account::builder_with_http(self.context.network.authority()).from_credentials(credentials).await?))
    }

    async fn register(&mut self, secret: &Key) -> Result<Account, Error> {
        self.limits().check_registration()?;
        // If the record cannot be stored, the account would be lost as well.
        self.save().await?;
        let context = self.context;
        let contact = context.settings.email.as_ref().map(|email| format!("mailto:{email}"));
        let contact = Vec::from_iter(contact.as_deref());
        let new = NewAccount { contact: &contact, terms_of_service_agreed: true, only_return_existing: false };
        let binding = context.settings.external_account_key();
        let builder = Account::builder_with_http(context.network.authority());
        let created = builder.create(&new, context.settings.directory.clone(), binding.as_ref()).await;
        let (account, credentials) = created.map_err(Error::Registration)?;
        self.charge(Action::Registration, THREE_HOURS);
        let json = serde_json::to_string(&credentials).expect("credentials have only text keys");
        context.secrets.store_data(secret, "Opaque", &[(DATA_KEY, json)]).await?;
        Ok(account)
    }

    /// Opens an order within the limits. An account that the authority has forgotten is replaced.
    pub(super) async fn open_order(&mut self) -> Result<(Signer, Order), Error> {
        self.limits().check_order(self.names)?;
        let mut signer = self.signer().await?;
        let mut result = self.new_order(&signer).await;
        if result.as_ref().is_err_and(|error| error.is_problem("accountDoesNotExist")) {
            tracing::warn!(secret = %signer.secret.name, "the ACME server no longer recognizes an account: deleting the stored account");
            self.context.secrets.delete(&signer.secret).await?;
            signer = self.signer().await?;
            result = self.new_order(&signer).await;
        }
        Ok((signer, result?))
    }

    async fn new_order(&mut self, signer: &Signer) -> Result<Order, Error> {
        let names: Vec<Identifier> = self.names.iter().map(|name| Identifier::Dns(name.to_string())).collect();
        let order = signer.account.new_order(&NewOrder::new(&names)).await?;
        self.charge(Action::Order, THREE_HOURS);
        Ok(order)
    }
}
