//! The hand-over of a request to the API server, which admits and performs it.

use crate::call::Call;
use crate::handlers::proxy::path_below_proxy;
use percent_encoding::percent_decode_str;
use serde_json::json;
use std::sync::Arc;
use steersman_apiserver::address::Address;
use steersman_apiserver::status::Failure;
use steersman_apiserver::write::{Committed, WriteRequest};
use steersman_application::client::{Client as _, WriteOptions};
use steersman_domain::dynamic::builtin::API_SERVICE;
use steersman_domain::{Key, Object, Stored};
use steersman_driver::api::FieldTracker;

impl Call<'_> {
    pub(crate) fn write<'r>(&'r mut self, address: &'r Address, options: &'r WriteOptions) -> WriteRequest<'r> {
        WriteRequest {
            server: self.service.server(),
            identity: self.identity,
            address,
            options,
            implied: Vec::from_iter(self.query.get("fieldManager").is_empty().then_some("fieldManager")),
            warnings: self.warnings,
        }
    }

    /// Returns the newest state of an object as the client sees it.
    pub(crate) async fn current(&self, address: &Address, key: &Key) -> Result<Arc<Stored>, Failure> {
        self.server().present(&address.wire, self.api().get(key).await?).await
    }

    pub(crate) async fn commit_create(
        &mut self,
        address: &Address,
        object: Object,
        options: &WriteOptions,
    ) -> Committed {
        let result = self.write(address, options).create(object).await;
        self.after_write(address, &result).await;
        result
    }

    pub(crate) async fn commit_update(
        &mut self,
        address: &Address,
        object: Object,
        options: &WriteOptions,
        tracker: &dyn FieldTracker,
    ) -> Committed {
        let result = self.write(address, options).update(object, tracker).await;
        self.after_write(address, &result).await;
        result
    }

    async fn after_write(&mut self, address: &Address, result: &Committed) {
        if let (Some(record), Ok(Ok(stored)), "" | "ephemeralcontainers") =
            (&mut self.record, result, &*address.subresource)
            && let Some(violations) =
                Box::pin(self.service.api().pod_security_audit(&stored.object, &self.user.name)).await
        {
            record.annotate("pod-security.kubernetes.io/audit-violations", &violations);
        }
        // The first APIService starts the checks of aggregated servers. After an error, the next discovery does.
        if address.wire.is(&API_SERVICE) {
            drop(self.service.remote_apis().await);
        }
    }

    /// Admits a request that reaches into a pod.
    pub(crate) async fn admit_connect(&mut self, address: &Address) -> Result<(), Failure> {
        let path = percent_decode_str(path_below_proxy(self.uri).unwrap_or_default()).decode_utf8_lossy();
        let options = WriteOptions { user: (*self.user.name).into(), ..WriteOptions::default() };
        let all = |name: &'static str| {
            let pairs = form_urlencoded::parse(self.uri.query().unwrap_or_default().as_bytes());
            pairs.filter(move |pair| pair.0 == name).map(|pair| pair.1.into_owned())
        };
        let flag = |name| self.query.flag(name).ok().filter(|is_set| *is_set);
        let ports: Vec<u16> = all("ports").collect::<Vec<_>>().join(",").split(',').flat_map(str::parse).collect();
        let command = match self.action()? {
            Some(action) => action.command_line(),
            None => all("command").collect(),
        };
        let object = match address.subresource.as_str() {
            "proxy" => json!({"path": format!("/{path}")}),
            "portforward" => json!({"ports": ports}),
            _ => json!({"stdin": flag("stdin"), "stdout": flag("stdout"), "stderr": flag("stderr"), "tty": flag("tty"),
                "container": self.query.get("container"), "command": command}),
        };
        self.write(address, &options).admit_connect(object).await
    }
}
