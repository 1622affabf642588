//! Issues the tokens of service accounts.

use crate::api::Api;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client as _};
use steersman_application::service_account::{Claims, ObjectId, Token, TokenRequest, TokenSigner, account_of};
use steersman_domain::validate::{FieldError, FieldErrorKind};
use steersman_domain::{Key, Kind, Object, Uid};

/// Limits of a token's lifetime, as in Kubernetes.
const MIN_LIFETIME: Duration = Duration::from_secs(600);
const MAX_LIFETIME: Duration = Duration::from_secs(1 << 32);

impl Api {
    /// Sets the signer of tokens. Without one, none are issued. Later calls have no effect.
    pub fn set_token_signer(&self, signer: Arc<dyn TokenSigner>) {
        self.token_signer.get_or_init(|| signer);
    }

    /// Returns the signer of tokens.
    pub fn token_signer(&self) -> Option<&Arc<dyn TokenSigner>> {
        self.token_signer.get()
    }

    pub(super) async fn issue_token(&self, request: &TokenRequest) -> Result<Token, ApiError> {
        let unsupported = || ApiError::NotSupported("this cluster does not issue service account tokens".into());
        let signer = self.token_signer().ok_or_else(unsupported)?;
        let account = self.get(&request.account).await?;
        check_lifetime(request)?;
        let now = self.now().truncated();
        let mut claims = Claims::new(account.object.meta(), self.entropy.uid(), now);
        claims.exp = Some(now.after(request.validity()).secs());
        if !request.audiences.is_empty() {
            claims.aud.clone_from(&request.audiences);
        }
        if let Some((key, uid)) = &request.bound {
            self.bind_token(&mut claims, &request.account, key, uid).await?;
        }
        Ok(Token { text: signer.sign(&claims), expires: now.after(request.lifetime), authority: signer.authority() })
    }

    async fn bind_token(&self, claims: &mut Claims, account: &Key, key: &Key, uid: &Uid) -> Result<(), ApiError> {
        // The read of the account has brought this server up to date.
        let stored = self.get_local(key).await?;
        let id = ObjectId::from(stored.object.meta());
        if !uid.0.is_empty() && *uid != id.uid {
            let message = format!(
                "the UID in the bound object reference ({}) does not match the UID in record. The object might have \
                 been deleted and then recreated",
                uid.0
            );
            return Err(ApiError::Conflict { key: key.clone(), message });
        }
        match &stored.object {
            Object::Pod(pod) if account_of(pod) != *account => {
                return Err(ApiError::BadRequest(format!(
                    "cannot bind token for serviceaccount {:?} to pod running with different serviceaccount name.",
                    account.name
                )));
            }
            Object::Pod(pod) => {
                let node = self.get_local(&Key::cluster(Kind::Node, &pod.spec.node_name)).await;
                claims.objects.node = node.ok().map(|node| node.object.meta().into());
                claims.objects.pod = Some(id);
            }
            Object::Secret(_) => claims.objects.secret = Some(id),
            Object::Node(_) => claims.objects.node = Some(id),
            _ => return Err(ApiError::BadRequest(format!("cannot bind token to {key}: use a Pod, Secret or Node"))),
        }
        Ok(())
    }
}

fn check_lifetime(request: &TokenRequest) -> Result<(), ApiError> {
    let detail = match request.lifetime {
        lifetime if lifetime < MIN_LIFETIME => "may not specify a duration less than 10 minutes",
        lifetime if lifetime > MAX_LIFETIME => "may not specify a duration larger than 2^32 seconds",
        _ => return Ok(()),
    };
    let error = FieldError::new(FieldErrorKind::Invalid, "spec.expirationSeconds", detail);
    Err(ApiError::Invalid { key: request.account.clone(), errors: vec![error.value(request.lifetime.as_secs())] })
}
