//! The files of `clusterTrustBundle` sources.

use super::error::ConfigError;
use super::sources::Sources;
use steersman_domain::certificates::{BundleProjection, TrustBundle, distinct_certificates};
use steersman_domain::dynamic::builtin::CLUSTER_TRUST_BUNDLE;
use steersman_domain::selector::Selector;

/// Returns the certificates of all bundles that a source selects, as PEM.
pub(super) fn trust_anchors(projection: &BundleProjection, sources: &Sources) -> Result<String, ConfigError> {
    let bundles = selected(projection, sources)?;
    if bundles.is_empty() && !projection.optional {
        return Err(ConfigError(absence(projection)));
    }
    Ok(distinct_certificates(bundles.iter().map(|bundle| bundle.trust_bundle.as_str())))
}

fn selected(projection: &BundleProjection, sources: &Sources) -> Result<Vec<TrustBundle>, ConfigError> {
    if let Some(name) = &projection.name {
        let stored = sources.objects.get(&CLUSTER_TRUST_BUNDLE.key("", name)).and_then(Option::as_ref);
        return Ok(Vec::from_iter(stored.and_then(|stored| TrustBundle::of(&stored.object))));
    }
    let (Some(signer), Some(selector)) = (&projection.signer_name, &projection.label_selector) else {
        return Ok(Vec::new());
    };
    let selector = Selector::from_labels(selector).map_err(ConfigError)?;
    let objects = sources.objects.values().flatten().map(|stored| &stored.object);
    let labelled = objects.filter(|object| selector.matches(&object.meta().labels));
    Ok(labelled.filter_map(TrustBundle::of).filter(|bundle| bundle.signer_name == *signer).collect())
}

fn absence(projection: &BundleProjection) -> String {
    let signer = projection.signer_name.as_deref().unwrap_or_default();
    match (&projection.name, &projection.label_selector) {
        (Some(name), _) => format!("clustertrustbundle \"{name}\" not found"),
        (None, Some(_)) => format!("no ClusterTrustBundle for signer {signer} matches the labelSelector"),
        (None, None) => format!(
            "a source without a labelSelector selects no ClusterTrustBundle: set `labelSelector: {{}}` to select all \
             bundles for signer {signer}"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};
    use std::sync::Arc;
    use steersman_domain::certificates::PemBlock;
    use steersman_domain::{Revision, Stored};

    /// Returns one certificate for each letter.
    fn pem(letters: &str) -> String {
        letters.bytes().map(|letter| PemBlock::certificate(&[letter]).to_string()).collect()
    }

    fn anchors(projection: Value) -> Result<String, ConfigError> {
        let mut sources = Sources::default();
        for (name, signer, state, letters) in
            [("1", "a.b/c", "live", "ab"), ("2", "a.b/c", "old", "bc"), ("3", "a.b/other", "live", "d")]
        {
            let spec = json!({"signerName": signer, "trustBundle": format!("a comment\n{}", pem(letters))});
            let bundle = json!({"metadata": {"name": name, "labels": {"state": state}}, "spec": spec});
            let bundle = CLUSTER_TRUST_BUNDLE.object(bundle).unwrap();
            sources.objects.insert(bundle.key(), Some(Arc::new(Stored::new(bundle.key(), Revision(1), bundle))));
        }
        trust_anchors(&serde_json::from_value(projection).unwrap(), &sources)
    }

    #[test]
    fn bundles_are_selected_by_name_or_by_signer_and_labels() {
        for (projection, letters) in [
            (json!({"name": "3"}), "d"),
            (json!({"name": "4", "optional": true}), ""),
            (json!({"signerName": "a.b/c", "labelSelector": {}}), "abc"),
            (json!({"signerName": "a.b/c", "labelSelector": {"matchLabels": {"state": "live"}}}), "ab"),
            (json!({"signerName": "a.b/c", "optional": true}), ""),
        ] {
            assert_eq!(anchors(projection), Ok(pem(letters)));
        }
    }

    #[test]
    fn a_source_that_selects_nothing_says_why() {
        for (projection, expected) in [
            (json!({"name": "4"}), "clustertrustbundle \"4\" not found"),
            (json!({"signerName": "a.b/none", "labelSelector": {}}), "no ClusterTrustBundle for signer a.b/none"),
            (json!({"signerName": "a.b/c"}), "a source without a labelSelector"),
        ] {
            let error = anchors(projection).unwrap_err();
            assert!(error.0.starts_with(expected), "{error}");
        }
    }
}
