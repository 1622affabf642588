//! GatewayClasses. The class `steersman` is created once the definitions of the Gateway API are installed.

use super::status::State;
use super::view::{Parsed, View, text};
use crate::client::Write;
use crate::gateway::{CONTROLLER, GATEWAY_GROUP, Problem, Source, kind_of};
use serde_json::{Value, json};
use steersman_domain::Key;
use steersman_domain::dynamic::builtin::CUSTOM_RESOURCE_DEFINITION;

/// The name of the built-in GatewayClass and IngressClass.
pub(super) const NAME: &str = "steersman";

/// The features by the names of the conformance suite, which tests those that a class lists. They must be sorted.
const FEATURES: &str = "BackendTLSPolicy BackendTLSPolicySANValidation GRPCRoute GRPCRouteNamedRouteRule Gateway \
    GatewayAddressEmpty GatewayBackendClientCertificate GatewayFrontendClientCertificateValidation \
    GatewayFrontendClientCertificateValidationInsecureFallback GatewayHTTPListenerIsolation \
    GatewayHTTPSListenerDetectMisdirectedRequests GatewayInfrastructure GatewayPort8080 GatewayStaticAddresses HTTPRoute \
    HTTPRoute303RedirectStatusCode HTTPRoute307RedirectStatusCode HTTPRoute308RedirectStatusCode \
    HTTPRouteBackendProtocolH2C HTTPRouteBackendProtocolWebSocket HTTPRouteBackendRequestHeaderModification \
    HTTPRouteBackendTimeout HTTPRouteCORS HTTPRouteDestinationPortMatching HTTPRouteHostRewrite HTTPRouteMethodMatching \
    HTTPRouteNamedRouteRule HTTPRouteParentRefPort HTTPRoutePathRedirect HTTPRoutePathRewrite HTTPRoutePortRedirect \
    HTTPRouteQueryParamMatching HTTPRouteRequestMirror HTTPRouteRequestMultipleMirrors HTTPRouteRequestPercentageMirror \
    HTTPRouteRequestTimeout HTTPRouteResponseHeaderModification HTTPRouteSchemeRedirect ListenerSet ReferenceGrant \
    TLSRoute TLSRouteModeMixed TLSRouteModeTerminate";

/// Returns the key of the built-in class.
pub(super) fn built_in() -> Key {
    kind_of("GatewayClass").key("", NAME)
}

/// Returns the problem of a `parametersRef`, if there is one.
pub(super) fn parameters(holder: &Value) -> Option<Problem> {
    let message = "Steersman has no parameters: remove parametersRef";
    holder["parametersRef"].is_object().then(|| Problem::new("InvalidParameters", message))
}

impl<'a> View<'a> {
    /// Returns the class of a Gateway, if it is one of this controller.
    pub(super) fn class_of(&mut self, gateway: &Parsed<'_>) -> Option<Parsed<'a>> {
        let name = text(&gateway.spec["gatewayClassName"]).into();
        let class = self.dynamic(&Source { kind: "GatewayClass".into(), namespace: "".into(), name })?;
        (class.spec["controllerName"] == CONTROLLER).then_some(class)
    }
}

pub(super) fn reconcile(view: &mut View<'_>) {
    let name = format!("gatewayclasses.{GATEWAY_GROUP}");
    view.follow("CustomResourceDefinition", "", &name);
    let definition = view.snapshot.object(&CUSTOM_RESOURCE_DEFINITION.key("", &name)).and_then(Parsed::of);
    let Some(class) = view.own() else {
        let is_served = |it: &Parsed<'_>| super::status::is_true(&it.status()["conditions"], "Established");
        if view.source.name == NAME && definition.is_some_and(|it| is_served(&it) && !it.meta.is_deleting()) {
            let new = json!({"apiVersion": format!("{GATEWAY_GROUP}/v1"), "metadata": {"name": NAME},
                "spec": {"controllerName": CONTROLLER}});
            view.outcome.writes.extend(kind_of("GatewayClass").object(new).map(Write::Create));
        }
        return;
    };
    if class.spec["controllerName"] != CONTROLLER {
        return;
    }
    let accepted = State::unless("Accepted", parameters(&class.spec).as_ref());
    let mut status = json!({"conditions": view.conditions(&class, &class.status()["conditions"], &[accepted])});
    // Earlier definitions lack the field, or have another form of it.
    let schema = "/versions/0/schema/openAPIV3Schema/properties/status/properties/supportedFeatures/items/properties";
    if definition.is_some_and(|definition| definition.spec.pointer(schema).is_some()) {
        status["supportedFeatures"] = FEATURES.split_whitespace().map(|name| json!({"name": name})).collect();
    }
    view.set_status(&class, &status);
}
