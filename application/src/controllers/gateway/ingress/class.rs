//! Decides whether this controller serves an Ingress.

use super::status;
use crate::controllers::gateway::class::NAME;
use crate::controllers::gateway::view::{Parsed, View};
use crate::gateway::CONTROLLER;
use steersman_domain::views::ingress::{IngressClassSpec, IngressSpec};

/// The annotation that named the class of an Ingress before `spec.ingressClassName` existed.
const CLASS_ANNOTATION: &str = "kubernetes.io/ingress.class";
/// The annotation of the class that applies to Ingresses without a class.
const DEFAULT_ANNOTATION: &str = "ingressclass.kubernetes.io/is-default-class";

/// The class of the controller that k3s has built in.
const K3S_CLASS: &str = "traefik";

type Class<'a> = Parsed<'a, IngressClassSpec>;

/// Checks that this controller serves an Ingress. The error tells the user why it does not.
pub(super) fn check(view: &mut View<'_>, ingress: &Parsed<'_, IngressSpec>) -> Result<(), String> {
    let classes = view.list("IngressClass", "");
    let annotated = ingress.meta.annotations.get(CLASS_ANNOTATION);
    match ingress.spec.ingress_class_name.as_ref().or(annotated) {
        Some(name) if name == K3S_CLASS && is_alone(view, &classes, ingress) => Ok(()),
        Some(name) => check_named(&classes, name),
        None => check_unnamed(view, &classes, ingress),
    }
}

/// Checks the class that an Ingress names. The built-in class works without an IngressClass object.
fn check_named(classes: &[Class<'_>], name: &str) -> Result<(), String> {
    match classes.iter().find(|class| class.source.name == name) {
        Some(class) if is_own(class) => Ok(()),
        Some(class) => Err(format!("its class {name} belongs to the controller {}", class.spec.controller)),
        None if name == NAME => Ok(()),
        None => Err(format!(
            "its class {name} does not exist: set ingressClassName: {NAME}, or create the class with controller: {CONTROLLER}"
        )),
    }
}

/// Checks an Ingress without a class. This controller serves it if one of its classes is the default, or if there is no
/// sign of another controller. Two controllers that served one Ingress would replace each other's status for ever.
fn check_unnamed(view: &mut View<'_>, classes: &[Class<'_>], ingress: &Parsed<'_, IngressSpec>) -> Result<(), String> {
    if is_alone(view, classes, ingress) || classes.iter().any(|class| is_own(class) && is_default(class)) {
        return Ok(());
    }
    Err(format!(
        "the Ingress has no class, and the cluster has another ingress controller: set ingressClassName: {NAME}"
    ))
}

/// Returns whether there is no sign of another controller.
fn is_alone(view: &mut View<'_>, classes: &[Class<'_>], ingress: &Parsed<'_, IngressSpec>) -> bool {
    !status::is_from_another_controller(view, ingress) && classes.iter().all(is_own)
}

fn is_own(class: &Class<'_>) -> bool {
    class.spec.controller == CONTROLLER
}

fn is_default(class: &Class<'_>) -> bool {
    class.meta.annotations.get(DEFAULT_ANNOTATION).is_some_and(|value| value == "true")
}
