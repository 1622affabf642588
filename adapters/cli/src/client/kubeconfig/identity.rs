//! Tells the users of a server apart without asking it. The name of an entry does not: many tools write `default`.
//!
//! A user stays the same when credentials are renewed, so only their lasting parts count.

use super::{NamedUser, data_or_file};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject as _;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::path::Path;
use steersman_application::controllers::fnv64;

/// The claims of a JSON Web Token that name its user.
#[derive(Deserialize, Serialize)]
struct Claims {
    iss: Option<String>,
    sub: String,
}

impl NamedUser {
    /// Returns a hash of who the user is. No secret of a token or a certificate goes into it.
    pub(super) fn fingerprint(&self) -> u64 {
        let user = &self.user;
        let parts = json!([
            self.certificate_subject(),
            self.token_holder(),
            user.exec.as_ref().map(|plugin| plugin.identity(&self.dir)),
            user.as_user,
            user.as_uid,
            user.as_groups,
            user.as_user_extra,
        ]);
        fnv64(&[&parts.to_string()])
    }

    /// Returns the subject of the client certificate in DER, which has the name and the groups.
    fn certificate_subject(&self) -> Option<Vec<u8>> {
        let data = self.user.client_certificate_data.as_deref();
        let file = self.user.client_certificate.as_deref();
        let pem = data_or_file("client-certificate-data", data, file, &self.dir).ok()??;
        // The store only serves as a parser.
        let mut store = rustls::RootCertStore::empty();
        store.add(CertificateDer::from_pem_slice(&pem).ok()?).ok()?;
        Some(store.roots.first()?.subject.to_vec())
    }

    /// Returns the subject of the token. An opaque token has no lasting part, so the file that holds it stands in.
    fn token_holder(&self) -> Option<Value> {
        let token = self.user.token(&self.dir).ok()??;
        if let Some(claims) = claims(&token) {
            return Some(json!(claims));
        }
        let file = self.user.token_file.as_ref().map_or_else(|| self.file.clone(), |file| self.dir.join(file));
        Some(real_path(&file).into())
    }
}

fn claims(token: &str) -> Option<Claims> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?).ok()
}

fn real_path(path: &Path) -> String {
    path.canonicalize().as_deref().unwrap_or(path).display().to_string()
}
