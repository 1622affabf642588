//! Finds the variables that send a preview's visitors or requests to the live site.

use crate::sources::Compose;
use std::collections::BTreeSet;
use steersman_compose::PREVIEW_PREFIX_VARIABLE;
use steersman_domain::object::from_value;
use steersman_domain::views::ingress::IngressSpec;

/// Returns a warning for each variable that contains one of the live project's hostnames. Values are left out, because
/// they may be secret.
pub(super) fn warnings(compose: &Compose) -> Vec<String> {
    let ingresses = compose.translation.objects.iter().filter(|object| object.kind() == "Ingress");
    let specs = ingresses.filter_map(|ingress| from_value::<IngressSpec>(&ingress.manifest["spec"]).ok());
    let hosts: BTreeSet<String> = specs.flat_map(|spec| spec.rules).map(|rule| rule.host.to_string()).collect();
    let mut warnings = Vec::new();
    for (key, service) in &compose.project.services {
        for (name, value) in &service.environment {
            let Some(host) = hostnames(value).find(|word| hosts.contains(*word)) else { continue };
            warnings.push(format!(
                "Warning: {name} of service {key} refers to the live site {host}: to use the preview's own hostname, put \
                 ${{{PREVIEW_PREFIX_VARIABLE}:-}} in front of it"
            ));
        }
    }
    warnings
}

/// Returns the words of a text that may be hostnames. A mail address stays in one piece, so it matches none.
fn hostnames(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_alphanumeric() && !"-.@".contains(letter))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_whole_hostname_counts() {
        for (value, is_live) in [
            ("https://shop.example.com/login", true),
            ("localhost,shop.example.com:443", true),
            ("https://pr7.shop.example.com", false),
            ("orders@shop.example.com", false),
        ] {
            assert_eq!(hostnames(value).any(|word| word == "shop.example.com"), is_live, "{value}");
        }
    }
}
