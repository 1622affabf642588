//! Waits for the deletion of an object to finish.

use super::{ApiClient, ApiRequest, Resource};
use crate::errors::Result;

/// The type, namespace and name of an object.
pub struct ObjectAddress {
    pub resource: Resource,
    pub namespace: Option<String>,
    pub name: String,
}

impl ObjectAddress {
    pub fn path(&self) -> String {
        self.resource.path(self.namespace.as_deref(), Some(&self.name))
    }
}

/// Waits until the object is gone, or another object has its name.
pub async fn wait_gone(api: &ApiClient, address: &ObjectAddress, uid: Option<&str>) -> Result<()> {
    loop {
        let Some(object) = api.find(ApiRequest::get(address.path())).await? else { return Ok(()) };
        if uid.is_some_and(|uid| object["metadata"]["uid"] != uid) {
            return Ok(());
        }
        let revision = object["metadata"]["resourceVersion"].as_str().unwrap_or_default();
        let list = ApiRequest::get(address.resource.path(address.namespace.as_deref(), None));
        let mut watch = api.watch(list.query("fieldSelector", format!("metadata.name={}", address.name)), revision);
        loop {
            match watch.next().await {
                Ok((event, _)) if event == "DELETED" => return Ok(()),
                Ok(_) => {}
                // The revision was compacted: list again and watch from there.
                Err(error) if error.has_status(410) => break,
                Err(error) => return Err(error),
            }
        }
    }
}
