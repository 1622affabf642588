//! The file of `--admission-control-config-file`: an `AdmissionConfiguration`, as for kube-apiserver.

use anyhow::{Context as _, bail, ensure};
use serde_json::Value;
use std::path::Path;
use steersman::PodSecurity;
use steersman_kubernetes::yaml_documents;

/// Reads the only document of a file.
pub(super) fn document(path: &Path) -> anyhow::Result<Value> {
    let text = std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))?;
    let Ok([document]) = <[Value; 1]>::try_from(yaml_documents(&text)?) else {
        bail!("the file must contain exactly one document")
    };
    Ok(document)
}

fn pod_security(path: &Path) -> anyhow::Result<PodSecurity> {
    let mut file = document(path)?;
    ensure!(file["kind"] == "AdmissionConfiguration", "its kind must be AdmissionConfiguration");
    let Some([plugin]) = file["plugins"].as_array_mut().map(Vec::as_mut_slice) else {
        bail!("`plugins` must have exactly one entry, because PodSecurity is the only configurable plugin");
    };
    ensure!(
        plugin["name"] == "PodSecurity",
        "the plugin {} has no settings: only PodSecurity can be configured",
        plugin["name"]
    );
    let mut settings = match plugin["path"].as_str().filter(|_| plugin["configuration"].is_null()) {
        Some(other) => document(&path.with_file_name(other))?,
        None => plugin["configuration"].take(),
    };
    ensure!(settings["kind"] == "PodSecurityConfiguration", "the plugin needs a PodSecurityConfiguration");
    if let Value::Object(fields) = &mut settings {
        fields.retain(|name, value| !matches!(name.as_str(), "apiVersion" | "kind") && !value.is_null());
    }
    Ok(serde_json::from_value(settings)?)
}

/// Returns the settings in a file, or the defaults without one.
///
/// # Errors
/// When the file cannot be read, or has anything that would have no effect.
pub(crate) fn read(path: Option<&Path>) -> anyhow::Result<PodSecurity> {
    let Some(path) = path else { return Ok(PodSecurity::default()) };
    pod_security(path).with_context(|| format!("cannot use the admission configuration {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn settings_are_inline_or_in_another_file_and_errors_name_the_field() {
        let dir = tempfile::tempdir().unwrap();
        let read = |plugin: &str| {
            let file = dir.path().join("admission.yaml");
            std::fs::write(&file, format!("\u{feff}kind: AdmissionConfiguration\r\nplugins: [{plugin}]\r\n")).unwrap();
            super::read(Some(&file)).map_err(|error| format!("{error:#}"))
        };
        let inline =
            |fields| format!("{{name: PodSecurity, configuration: {{kind: PodSecurityConfiguration, {fields}}}}}");
        let expected: PodSecurity = serde_json::from_value(json!({"defaults": {"enforce": "baseline"}})).unwrap();
        assert_ne!(expected, PodSecurity::default());
        assert_eq!(read(&inline("defaults: {enforce: baseline, warn: ''}")), Ok(expected.clone()));
        let other = "{kind: PodSecurityConfiguration, defaults: {enforce: baseline}}";
        std::fs::write(dir.path().join("other.yaml"), other).unwrap();
        assert_eq!(read("{name: PodSecurity, path: other.yaml}"), Ok(expected));
        for (plugin, message) in [
            (inline("defaults: {enforce: strict}"), r#"defaults.enforce: "strict" must be one of"#),
            (inline("defaults: {enforced: baseline}"), "defaults.enforced is unknown"),
            (inline("exemptions: {users: []}"), "unknown field `users`"),
            ("{name: EventRateLimit}".into(), r#""EventRateLimit" has no settings"#),
            ("{name: PodSecurity, path: missing.yaml}".into(), "missing.yaml"),
            ("7".into(), "has no settings"),
        ] {
            let error = read(&plugin).unwrap_err();
            assert!(error.contains(message), "{error}");
        }
    }
}
