//! The default class of a new Ingress, as Kubernetes' admission plugin `DefaultIngressClass` sets it.

use crate::server::ApiServer;
use crate::status::Failure;
use steersman_application::client::{Client as _, Selection};
use steersman_domain::Object;
use steersman_domain::dynamic::Dynamic;
use steersman_domain::dynamic::builtin::{INGRESS, INGRESS_CLASS};

const IS_DEFAULT: &str = "ingressclass.kubernetes.io/is-default-class";
/// The older form of `spec.ingressClassName`.
const CLASS_ANNOTATION: &str = "kubernetes.io/ingress.class";

impl ApiServer {
    /// Gives an Ingress without a class the newest of the default classes, if there is one.
    pub(super) async fn with_default_class(&self, ingress: Object) -> Result<Object, Failure> {
        let mut value = Dynamic::of(&ingress).map(Dynamic::value).unwrap_or_default();
        let lacks_class = value["spec"].is_object() && value["spec"]["ingressClassName"].is_null();
        if !lacks_class || ingress.meta().annotations.get(CLASS_ANNOTATION).is_some() {
            return Ok(ingress);
        }
        let classes = self.api().list(&Selection { scope: INGRESS_CLASS.scope(), ..Selection::default() }).await?;
        // Of equally new classes, the first by name counts.
        let defaults = classes.items.iter().rev().map(|stored| stored.object.meta());
        let defaults = defaults.filter(|meta| meta.annotations.get(IS_DEFAULT).is_some_and(|value| value == "true"));
        let Some(class) = defaults.max_by_key(|meta| meta.creation_timestamp) else { return Ok(ingress) };
        value["spec"]["ingressClassName"] = class.name.as_str().into();
        INGRESS.object(value).map_err(|error| Failure::bad_request(error.to_string()))
    }
}
