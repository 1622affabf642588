//! Sources of manifests that need another tool: URLs, kustomizations and Helm charts. Each is refused with
//! the command that applies it.

use crate::errors::{Error, Result};
use crate::host::Host;
use crate::shell::shell_quote;
use std::path::Path;

/// How kubectl and Helm get to know the cluster.
const KUBECONFIG_HINT: &str = "`steer kubeconfig --merge` adds this machine's cluster to your kubeconfig";

/// Refuses a URL in place of a file.
pub(super) fn refuse_url(host: &Host, source: &Path) -> Result<()> {
    let text = source.to_string_lossy();
    let is_url = ["http://", "https://"].iter().any(|scheme| text.to_ascii_lowercase().starts_with(scheme));
    let url = shell_quote(&text);
    if is_url && host.workspace.file_kind(source).is_err() {
        return Err(Error::Unsupported(format!(
            "steer does not download manifests: pipe `curl -fsSL {url}` into this command with `-f -`, or use `kubectl \
             apply -f {url}`. {KUBECONFIG_HINT}"
        )));
    }
    Ok(())
}

/// Refuses the file that makes its directory a kustomization or a chart. Kubernetes objects in files of
/// these names pass, such as the Kustomizations of Flux.
pub(crate) fn refuse_project_file(path: &Path, text: &str) -> Result<()> {
    let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let is_kustomization = matches!(name, "kustomization.yaml" | "kustomization.yml" | "Kustomization");
    if !is_kustomization && name != "Chart.yaml" {
        return Ok(());
    }
    // The caller reports a malformed file with its line.
    let documents = steersman_kubernetes::yaml_documents(text).unwrap_or_default();
    let Some(first) = documents.iter().find(|document| document.is_object()) else { return Ok(()) };
    let (api_version, kind) = super::object_kind(first);
    let is_object = !kind.is_empty() && !api_version.is_empty() && !api_version.starts_with("kustomize.config.k8s.io/");
    if is_object {
        return Ok(());
    }
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let directory = shell_quote(&directory.to_string_lossy());
    let path = path.display();
    if is_kustomization {
        return Err(Error::Unsupported(format!(
            "{path} is a kustomization, which steer does not build: pipe `kubectl kustomize {directory}` into this \
             command with `-f -`, or use `kubectl apply -k {directory}`. {KUBECONFIG_HINT}"
        )));
    }
    Err(Error::Unsupported(format!(
        "{path} belongs to a Helm chart, which steer does not render: pipe `helm template {directory}` into this \
         command with `-f -`, or use `helm install NAME {directory}`. {KUBECONFIG_HINT}"
    )))
}

#[cfg(test)]
mod tests {
    use crate::files::read;
    use crate::testing::{DIRECTORY, host, host_with};
    use std::path::Path;

    #[test]
    fn a_url_is_refused_with_the_commands_that_fetch_it() {
        let error =
            read(&host(), &["https://example.com/a.yaml?x=1&y=2".into()], false).expect_err("a URL").to_string();
        assert!(error.contains("`kubectl apply -f 'https://example.com/a.yaml?x=1&y=2'`"), "{error}");
        assert!(error.contains("curl -fsSL") && error.contains("steer kubeconfig --merge"), "{error}");
    }

    #[test]
    fn kustomizations_and_charts_are_refused_with_their_tools() {
        for (name, text, command) in [
            ("kustomization.yaml", "resources: [web.yaml]", "kubectl apply -k"),
            ("kustomization.yml", "kind: Kustomization\nresources: []", "kubectl apply -k"),
            (
                "kustomization.yaml",
                "apiVersion: kustomize.config.k8s.io/v1beta1\nkind: Kustomization",
                "kubectl apply -k",
            ),
            ("Chart.yaml", "apiVersion: v2\nname: shop", "helm install NAME"),
        ] {
            let host = host_with(&[("0-patch.yaml", "- {op: remove, path: /spec}"), (name, text)]);
            for source in [DIRECTORY.into(), Path::new(DIRECTORY).join(name)] {
                let error = read(&host, &[source], false).expect_err(name).to_string();
                assert!(error.contains(&format!("`{command} {DIRECTORY}`")), "{error}");
            }
        }
    }

    #[test]
    fn an_object_in_a_file_of_such_a_name_is_read() {
        let flux = "apiVersion: kustomize.toolkit.fluxcd.io/v1\nkind: Kustomization\nmetadata: {name: apps}";
        let host = host_with(&[("kustomization.yaml", flux)]);
        assert_eq!(read(&host, &[".".into()], false).expect("an object").len(), 1);
    }
}
