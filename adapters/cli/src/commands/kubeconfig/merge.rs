//! Merges the kubeconfig of a cluster into another one. Entries of other clusters stay as they are.

use super::lines;
use anyhow::{Context as _, bail};
use serde_json::{Map, Value, json};

/// Name of the context where none is given.
const DEFAULT_NAME: &str = "steersman";
/// Maximum numbered context names to try, far above the clusters of one machine.
const MAX_NAMES: usize = 1000;

/// A kubeconfig with the entries of a cluster.
#[derive(Debug)]
pub(super) struct Merged {
    pub(super) text: String,
    pub(super) context: String,
    /// True if the context is the current one.
    pub(super) is_current: bool,
    /// True if the comments of the old text are missing: it had an unusual form.
    pub(super) lost_comments: bool,
}

/// Merges `source`, as a cluster writes it, into `old`.
///
/// # Errors
/// When `old` is malformed, or the name is that of another cluster.
pub(super) fn merge(old: &str, source: &str, name: Option<&str>) -> anyhow::Result<Merged> {
    let source = read(source).context("the kubeconfig of the cluster is malformed")?;
    let cluster = &source["clusters"][0]["cluster"];
    let user = &source["users"][0]["user"];
    let before = read(old)?;
    let name = choose_name(&before, cluster, name)?;
    let user_name = format!("{name}-admin");
    let mut entries = vec![
        ("clusters", json!({"name": name, "cluster": cluster})),
        ("users", json!({"name": user_name, "user": user})),
    ];
    let context = &entry(&before, "contexts", &name)["context"];
    // One that exists may have a namespace of the user's choice.
    if context["cluster"] != name.as_str() || context["user"] != user_name.as_str() {
        entries.push(("contexts", json!({"name": name, "context": {"cluster": name, "user": user_name}})));
    }
    let is_missing = |key: &str| before[key].as_str().is_none_or(str::is_empty);
    let texts = [("apiVersion", "v1"), ("kind", "Config"), ("current-context", name.as_str())];
    let texts: Vec<_> = texts.into_iter().filter(|(key, _)| is_missing(key)).collect();

    let mut wanted = before.clone();
    let mut text = Some(old.to_owned());
    for (key, value) in texts {
        wanted[key] = value.into();
        text = text.and_then(|text| lines::set_scalar(&text, key, value));
    }
    for (list, new) in entries {
        if *entry(&before, list, new["name"].as_str().unwrap_or_default()) != new {
            set(&mut wanted, list, &new)?;
            text = text.and_then(|text| lines::set_entry(&text, list, &new));
        }
    }
    let is_current = wanted["current-context"] == name.as_str();
    // The edits are textual, so the result is used only if it parses to the expected value.
    let edited = text.filter(|text| read(text).is_ok_and(|value| value == wanted));
    let (text, lost_comments) = match edited {
        Some(text) => (text, false),
        None if old.trim_start().starts_with('{') => (format!("{}\n", serde_json::to_string_pretty(&wanted)?), false),
        None => (crate::out::yaml(&wanted)?, old.contains('#')),
    };
    Ok(Merged { text, context: name, is_current, lost_comments })
}

/// Reads a kubeconfig; one without content is an empty object.
fn read(text: &str) -> anyhow::Result<Value> {
    let is_empty = |line: &str| matches!(line.trim_start().chars().next(), None | Some('#'));
    if text.lines().all(is_empty) {
        return Ok(Value::Object(Map::new()));
    }
    // No snippet, since the text around an error may contain a key.
    let options = serde_saphyr::options! { with_snippet: false };
    match serde_saphyr::from_str_with_options(text, options)? {
        Value::Null => Ok(Value::Object(Map::new())),
        value @ Value::Object(_) => Ok(value),
        _ => bail!("the file is not a kubeconfig: expected a YAML mapping with keys such as `clusters`"),
    }
}

fn entry<'a>(config: &'a Value, list: &str, name: &str) -> &'a Value {
    let mut all = config[list].as_array().into_iter().flatten();
    all.find(|entry| entry["name"] == name).unwrap_or(&Value::Null)
}

/// Replaces or adds an entry.
fn set(config: &mut Value, list: &str, new: &Value) -> anyhow::Result<()> {
    if config[list].is_null() {
        config[list] = json!([]);
    }
    let all = config[list].as_array_mut().with_context(|| format!("`{list}` is not a list"))?;
    match all.iter_mut().find(|entry| entry["name"] == new["name"]) {
        Some(known) => known.clone_from(new),
        None => all.push(new.clone()),
    }
    Ok(())
}

/// Returns the name for the entries: that of an earlier merge of this cluster, or a free one.
fn choose_name(config: &Value, cluster: &Value, name: Option<&str>) -> anyhow::Result<String> {
    let is_free = |name: &str| {
        let user = format!("{name}-admin");
        [("clusters", name), ("contexts", name), ("users", &user)].iter().all(|(l, n)| entry(config, l, n).is_null())
    };
    let is_same = |name: &str, key: &str| {
        let known = &entry(config, "clusters", name)["cluster"][key];
        let is_merged = entry(config, "contexts", name)["context"]["user"] == format!("{name}-admin");
        is_merged && !known.is_null() && *known == cluster[key]
    };
    // A new cluster on the same address replaces an old one, which cannot be running any more.
    let is_ours = |name: &str| is_same(name, "certificate-authority-data") || is_same(name, "server");
    if let Some(name) = name {
        if is_free(name) || is_ours(name) {
            return Ok(name.to_owned());
        }
        bail!("{name} is already used by another cluster, context or user in that file: choose another --name");
    }
    let names = config["clusters"].as_array().into_iter().flatten().filter_map(|cluster| cluster["name"].as_str());
    if let Some(merged) = names.into_iter().find(|name| is_same(name, "certificate-authority-data")) {
        return Ok(merged.to_owned());
    }
    let mut names =
        (1..MAX_NAMES).map(|n| if n == 1 { DEFAULT_NAME.to_owned() } else { format!("{DEFAULT_NAME}-{n}") });
    names
        .find(|name| is_free(name) || is_ours(name))
        .context("all default context names are taken: choose a name with --name")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As a cluster writes it.
    fn source(server: &str, authority: &str) -> String {
        format!(
            "apiVersion: v1\nkind: Config\nclusters:\n- name: steersman\n  cluster:\n    server: {server}\n    \
             certificate-authority-data: {authority}\nusers:\n- name: admin\n  user:\n    client-key-data: a2V5\n\
             contexts:\n- name: steersman\n  context:\n    cluster: steersman\n    user: admin\n\
             current-context: steersman\n"
        )
    }

    const OTHERS: &str = "\
# My clusters. Do not lose them.
apiVersion: v1
kind: Config
clusters:
- cluster:
    server: https://prod:6443  # behind the VPN
  name: prod
# The one at home.
- cluster: {server: 'https://home:6443'}
  name: home

contexts:
  - name: prod
    context:
      cluster: prod
      user: admin
current-context: prod
preferences: {}
users:
- name: admin
  user:
    token: 0123
";

    fn merged(old: &str, source: &str) -> Merged {
        merge(old, source, None).expect("merged")
    }

    #[test]
    fn everything_else_in_the_file_stays() {
        let new = merged(OTHERS, &source("https://127.0.0.1:6443", "Y2E="));
        assert_eq!((new.context.as_str(), new.is_current, new.lost_comments), ("steersman", false, false));
        let mut rest = new.text.lines();
        for line in OTHERS.lines() {
            assert!(rest.any(|new| new == line), "{line} is missing or elsewhere in:\n{}", new.text);
        }
        let value = read(&new.text).expect("good");
        assert_eq!(value["clusters"].as_array().map(Vec::len), Some(3));
        assert_eq!(entry(&value, "contexts", "steersman")["context"]["user"], "steersman-admin");
        assert_eq!(entry(&value, "users", "steersman-admin")["user"]["client-key-data"], "a2V5");
    }

    #[test]
    fn a_second_merge_changes_nothing_and_a_renewed_certificate_replaces_the_old_one() {
        let source = source("https://127.0.0.1:6443", "Y2E=");
        let once = merged(OTHERS, &source).text;
        assert_eq!(merged(&once, &source).text, once);
        let chosen = once.replace("    user: steersman-admin\n", "    user: steersman-admin\n    namespace: shop\n");
        let renewed = merged(&chosen, &source.replace("a2V5", "bmV3")).text;
        assert!(
            renewed.contains("bmV3") && !renewed.contains("a2V5") && renewed.contains("namespace: shop"),
            "{renewed}"
        );
        assert!(renewed.contains("# behind the VPN"), "{renewed}");
    }

    #[test]
    fn other_clusters_keep_their_names() {
        let first = merged("", &source("https://a:1", "QQ==")).text;
        let second = merged(&first, &source("https://b:1", "Qg=="));
        assert_eq!((second.context.as_str(), second.is_current), ("steersman-2", false));
        assert_eq!(merged(&second.text, &source("https://b:2", "Qg==")).context, "steersman-2", "moved");
        assert_eq!(merged(&second.text, &source("https://a:1", "Qw==")).context, "steersman", "recreated");
        let named = |name: &str| merge(&second.text, &source("https://c:1", "Qw=="), Some(name));
        assert_eq!(named("c").expect("free").context, "c");
        assert!(named("steersman").expect_err("taken").to_string().contains("choose another --name"));
        // A copy by hand has the same names, and a user that others may have too.
        let copy = source("https://d:1", "RA==");
        assert_eq!(merged(&copy, &source("https://e:1", "RQ==")).context, "steersman-2");
    }

    #[test]
    fn files_of_any_form_are_merged() {
        let source = source("https://a:1", "QQ==");
        for old in [
            "",
            "# nothing yet\n",
            "{}",
            "apiVersion: v1\nclusters: []\ncontexts: null\ncurrent-context: \"\"\nkind: Config\nusers:\n",
            r#"{"clusters": [{"name": "x", "cluster": {}}]}"#,
            "clusters: [{name: x, cluster: {}}] # mine\nusers:\n- {name: u, user: {}}",
            "clusters:\r\n- name: x\r\n  cluster: {}\r\n",
        ] {
            let new = merged(old, &source);
            let value = read(&new.text).expect("good");
            assert!(new.is_current && value["current-context"] == "steersman", "{old:?}: {}", new.text);
            assert!(!entry(&value, "clusters", "steersman").is_null(), "{old:?}: {}", new.text);
            assert_eq!(
                new.text.contains("name\": \"x") || new.text.contains("name: x"),
                old.contains("name"),
                "{old:?}"
            );
            assert_eq!(new.lost_comments, old.contains("# mine"), "{old:?}");
            assert_eq!(new.text.matches('\n').count(), new.text.lines().count(), "{old:?}");
            assert_eq!(new.text.contains('\r'), old.contains('\r'), "{old:?}");
        }
    }

    #[test]
    fn malformed_files_are_rejected_without_showing_keys() {
        for old in ["clusters: 5", "- a", "clusters: [", "users: {a: secret, a: [}"] {
            let error = format!("{:#}", merge(old, &source("https://a:1", "QQ=="), None).expect_err("malformed"));
            assert!(!error.contains("secret"), "{error}");
        }
    }
}
