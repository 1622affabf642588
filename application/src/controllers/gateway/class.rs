//! GatewayClasses. The class `steersman` is created once the definitions of the Gateway API are installed.

use super::status::{Conditions, State};
use super::view::{Parsed, View};
use crate::client::Write;
use crate::gateway::{CONTROLLER, GATEWAY_GROUP, Problem, Source, kind_of};
use serde::Serialize;
use serde_json::{Value, json};
use steersman_domain::Key;
use steersman_domain::dynamic::builtin::CUSTOM_RESOURCE_DEFINITION;
use steersman_domain::views::gateway_api::{GatewayClassSpec, GatewaySpec, StoredStatus};

/// The name of the built-in GatewayClass and IngressClass.
pub(super) const NAME: &str = "steersman";

/// The supported features, in the sorted order that the API requires. The conformance suite tests the features that a
/// class lists.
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

/// The place in the spec of the CustomResourceDefinition that describes the items of `status.supportedFeatures`.
/// Earlier versions of the Gateway API lack this field, or have strings as its items.
const FEATURE_SCHEMA: &str =
    "/versions/0/schema/openAPIV3Schema/properties/status/properties/supportedFeatures/items/properties";

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ClassStatus {
    conditions: Conditions,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    supported_features: Vec<Feature>,
}

#[derive(Serialize)]
struct Feature {
    name: &'static str,
}

/// Returns the key of the built-in class.
pub(super) fn built_in_key() -> Key {
    kind_of("GatewayClass").key("", NAME)
}

/// Returns the problem of a class or a Gateway that has a `parametersRef`.
pub(super) fn unsupported_parameters() -> Problem {
    Problem::new("InvalidParameters", "Steersman does not support class parameters: remove parametersRef")
}

impl<'a> View<'a> {
    /// Returns the class of a Gateway, if that class names this controller.
    pub(super) fn class_of(&mut self, gateway: &GatewaySpec) -> Option<Parsed<'a, GatewayClassSpec>> {
        let name = gateway.gateway_class_name.clone();
        let source = Source { kind: "GatewayClass".into(), namespace: "".into(), name };
        self.dynamic::<GatewayClassSpec>(&source).filter(|class| class.spec.controller_name == CONTROLLER)
    }

    /// Returns the CustomResourceDefinition of GatewayClasses. Its spec is mostly a JSON schema, and stays JSON.
    fn class_definition(&mut self) -> Option<Parsed<'a, Value>> {
        let name = format!("gatewayclasses.{GATEWAY_GROUP}");
        self.follow("CustomResourceDefinition", "", &name);
        Parsed::of(self.snapshot.object(&CUSTOM_RESOURCE_DEFINITION.key("", &name))?)
    }
}

pub(super) fn reconcile(view: &mut View<'_>) {
    let definition = view.class_definition();
    let Some(class) = view.own::<GatewayClassSpec>() else {
        if view.source.name == NAME && definition.as_ref().is_some_and(is_served) {
            create_built_in(view);
        }
        return;
    };
    if class.spec.controller_name != CONTROLLER {
        return;
    }

    let rejection = if class.spec.parameters_ref.is_some() { Some(unsupported_parameters()) } else { None };
    let states = [State::unless("Accepted", rejection.as_ref())];
    let old: StoredStatus = class.status();
    let conditions = view.conditions(class.meta.generation, Some(&old.conditions), &states);
    let mut status = ClassStatus { conditions, supported_features: Vec::new() };
    if definition.is_some_and(|definition| definition.spec.pointer(FEATURE_SCHEMA).is_some()) {
        status.supported_features = FEATURES.split_whitespace().map(|name| Feature { name }).collect();
    }
    view.set_status(&class, &status);
}

/// Returns whether the API accepts new objects of a CustomResourceDefinition.
fn is_served(definition: &Parsed<'_, Value>) -> bool {
    definition.status::<StoredStatus>().conditions.is_true("Established") && !definition.meta.is_deleting()
}

fn create_built_in(view: &mut View<'_>) {
    let manifest = json!({
        "apiVersion": format!("{GATEWAY_GROUP}/v1"),
        "metadata": {"name": NAME},
        "spec": {"controllerName": CONTROLLER},
    });
    if let Ok(class) = kind_of("GatewayClass").object(manifest) {
        view.outcome.writes.push(Write::Create(class));
    }
}
