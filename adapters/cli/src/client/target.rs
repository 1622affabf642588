//! Command-line arguments that select objects: `TYPE`, `TYPE NAME…`, `TYPE,TYPE`, `TYPE/NAME…`,
//! `all`.

use super::{Discovery, Resource};
use anyhow::bail;

/// A resource type and the selected objects of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    pub resource: Resource,
    /// Names of the objects; empty selects all.
    pub names: Vec<String>,
}

/// Parses the arguments.
///
/// # Errors
/// For an unknown type, and for arguments that mix both notations.
pub fn resolve(args: &[String], discovery: &Discovery) -> anyhow::Result<Vec<Target>> {
    let Some(first) = args.first() else {
        bail!("specify a type, such as `pods`, or an object, such as `pod/web`");
    };
    if args.iter().any(|word| word.contains('/')) {
        return resolve_pairs(args, discovery);
    }
    let names = &args[1..];
    if let Some(empty) = names.iter().find(|name| name.is_empty()) {
        bail!("a name must not be empty: {empty:?}");
    }
    let mut targets: Vec<Target> = Vec::new();
    let mut add = |resource: &Resource| {
        if !targets.iter().any(|target| target.resource == *resource) {
            targets.push(Target { resource: resource.clone(), names: names.to_vec() });
        }
    };
    for word in first.split(',') {
        let category = discovery.category(word);
        if category.is_empty() {
            add(discovery.find(word)?);
        } else if names.is_empty() {
            category.into_iter().for_each(&mut add);
        } else {
            bail!("{word:?} refers to several resource types, so it cannot be followed by a name");
        }
    }
    Ok(targets)
}

fn resolve_pairs(args: &[String], discovery: &Discovery) -> anyhow::Result<Vec<Target>> {
    let mut targets: Vec<Target> = Vec::new();
    for word in args {
        let Some((kind, name)) = word.split_once('/') else {
            bail!("{word:?} is not in TYPE/NAME form: do not mix TYPE/NAME with separate type or name arguments");
        };
        if name.is_empty() || name.contains('/') {
            bail!("write {word:?} as TYPE/NAME");
        }
        let resource = discovery.find(kind)?;
        match targets.last_mut() {
            Some(last) if last.resource == *resource => last.names.push(name.to_owned()),
            _ => targets.push(Target { resource: resource.clone(), names: vec![name.to_owned()] }),
        }
    }
    Ok(targets)
}

/// Parses arguments that must select exactly one object.
///
/// # Errors
/// As [`resolve`], and when they select a type or several objects.
pub fn resolve_one(args: &[String], discovery: &Discovery) -> anyhow::Result<(Resource, String)> {
    match resolve(args, discovery)?.as_slice() {
        [Target { resource, names }] if names.len() == 1 => Ok((resource.clone(), names[0].clone())),
        _ => bail!("specify one object, as TYPE/NAME"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn sample() -> Discovery {
        let mut discovery = Discovery::default();
        let verbs = json!(["get", "list"]);
        let core = json!({"resources": [
            {"name": "pods", "singularName": "pod", "namespaced": true, "kind": "Pod", "shortNames": ["po"],
             "categories": ["all"], "verbs": verbs},
            {"name": "pods/log", "namespaced": true, "kind": "Pod", "verbs": ["get"]},
            {"name": "nodes", "singularName": "", "namespaced": false, "kind": "Node", "shortNames": ["no"],
             "verbs": verbs},
        ]});
        discovery.add("", "v1", &core);
        let apps = json!({"resources": [
            {"name": "deployments", "singularName": "deployment", "namespaced": true, "kind": "Deployment",
             "shortNames": ["deploy"], "categories": ["all"], "verbs": verbs},
        ]});
        discovery.add("apps", "v1", &apps);
        discovery
    }

    fn read(args: &str) -> anyhow::Result<Vec<(String, Vec<String>)>> {
        let args: Vec<_> = args.split_whitespace().map(str::to_owned).collect();
        let targets = resolve(&args, &sample())?;
        Ok(targets.into_iter().map(|target| (target.resource.plural, target.names)).collect())
    }

    #[test]
    fn arguments_select_types_and_names() {
        let target =
            |plural: &str, names: &[&str]| (plural.to_owned(), names.iter().map(|n| (*n).to_owned()).collect());
        assert_eq!(read("po").expect("good"), [target("pods", &[])]);
        assert_eq!(read("po a b").expect("good"), [target("pods", &["a", "b"])]);
        assert_eq!(read("deploy,po,pods").expect("good"), [target("deployments", &[]), target("pods", &[])]);
        assert_eq!(read("all").expect("good"), [target("pods", &[]), target("deployments", &[])]);
        let mixed = [target("pods", &["a", "b"]), target("deployments", &["c"])];
        assert_eq!(read("po/a pod/b deploy/c").expect("good"), mixed);
    }

    #[test]
    fn invalid_targets_are_rejected() {
        for bad in ["", "po deploy/a", "po/", "po/a/b", "all web", "nothing"] {
            assert!(read(bad).is_err(), "{bad:?}");
        }
        let one_of = |word: &str| resolve_one(&[word.to_owned()], &sample());
        assert_eq!(one_of("deploy/web").expect("one").1, "web");
        assert!(one_of("deploy").is_err());
    }
}
