//! The setting for certificates by ACME.

use super::{decode, set};
use async_trait::async_trait;
use std::os::unix::fs::PermissionsExt as _;
use steersman_application::cluster_settings::{Lack, Setting};
use steersman_driver::cluster_settings::LocalSetting;
use steersman_gateway::acme::{self, AcmeSettings};
use tokio::sync::watch;

pub(super) struct Acme {
    own: Option<AcmeSettings>,
    current: watch::Sender<Option<AcmeSettings>>,
}

impl Acme {
    /// Takes the value in effect, which is still that of the server's flags.
    pub(super) fn new(current: watch::Sender<Option<AcmeSettings>>) -> Self {
        let own = current.borrow().clone();
        Acme { own, current }
    }
}

#[async_trait]
impl LocalSetting for Acme {
    fn setting(&self) -> Setting {
        Setting::Acme
    }

    fn summary(&self) -> Option<String> {
        self.own.as_ref().map(acme::summary)
    }

    fn share(&self) -> Option<String> {
        serde_json::to_string(self.own.as_ref()?).ok()
    }

    fn adopt(&self, value: Option<&str>) -> Result<(), Lack> {
        set(&self.current, value.map(decode).transpose()?);
        Ok(())
    }

    async fn check(&self) -> Result<(), Lack> {
        let settings = self.current.borrow().clone();
        let Some(program) = settings.as_ref().and_then(acme::dns_program) else { return Ok(()) };
        let problem = match std::fs::metadata(program) {
            Ok(file) if file.is_file() && file.permissions().mode() & 0o111 != 0 => return Ok(()),
            Ok(_) => "the program is not executable".to_owned(),
            Err(error) => error.to_string(),
        };
        Err(Lack {
            cause: format!("cannot run --acme-dns-program {}: {problem}", program.display()),
            remedy: "Install the program at that path on that server, along with the credentials it needs.".into(),
        })
    }
}
