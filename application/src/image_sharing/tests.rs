//! The choice of nodes and of sources.

use super::suppliers::{IGNORED, MAX_ASKED_NODES};
use super::*;
use crate::pod::PullFailures;
use serde_json::json;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::PullPolicy;
use steersman_domain::ports::{Image, ImageAudience, ImageError, ImageOrigin};

fn node(name: &str, trust: &str, architecture: &str, ready: &str) -> Node {
    let status = json!({
        "conditions": [{"type": "Ready", "status": ready}],
        "runtimeHandlers": [{"name": "container"}],
        "nodeInfo": {"architecture": architecture},
    });
    serde_json::from_value(json!({"metadata": {"name": name, "labels": {TRUST_LABEL: trust}}, "status": status}))
        .unwrap()
}

/// Parses `pulled`, `loaded SECOND` or `loaded SECOND from NODE`. The first two words are the content.
fn held(text: &str) -> HeldImage {
    let (content, source) = text.split_once(" from ").map_or((text, None), |(content, node)| (content, Some(node)));
    let mut origin = match content.strip_prefix("loaded ") {
        Some("long ago") => ImageOrigin::default(),
        Some(second) => ImageOrigin::loaded(MicroTime(Time::from_secs(second.parse().unwrap()))),
        None => ImageOrigin::pulled(ImageAudience::All),
    };
    origin.copied_from = source.map(Str::from);
    let is_loaded = content != "pulled";
    let image = Image { name: "other".into(), id: content.into(), digest: content.into(), size_bytes: 0, is_loaded };
    HeldImage::new(image, Vec::new(), origin)
}

/// Parses `NODE: IMAGE`. The node `server` is trusted, and the time is second 100.
fn offer(text: &str) -> Offer {
    let (name, image) = text.split_once(": ").unwrap();
    let trust = if name == "server" { TRUSTED } else { "" };
    Offer::new(&node(name, trust, "amd64", "True"), held(image), Time::from_secs(100))
}

fn sources(name: &str, policy: PullPolicy, present: &str, offers: &[&str]) -> Sources {
    let present = (!present.is_empty()).then(|| held(present));
    Sources {
        reference: name.parse().unwrap(),
        policy,
        is_confined: false,
        origin: present.as_ref().map(|held| held.origin.clone()).unwrap_or_default(),
        present: present.map(|held| held.image),
        offers: offers.iter().copied().map(offer).collect(),
    }
}

/// Describes the next action, and for a pull what follows its failure.
fn plan(sources: &Sources, failures: &PullFailures) -> String {
    match (sources.next(failures, Duration::ZERO), sources.best_copy(), sources.loaded_fallback()) {
        (Provision::Use(_), ..) => "use".into(),
        (Provision::Wait(_), ..) => "wait".into(),
        (Provision::Copy(offer), ..) => format!("copy {}", offer.node),
        (Provision::Pull, Some(offer), _) => format!("pull, or copy {}", offer.node),
        (Provision::Pull, None, Some(_)) => "pull, or use".into(),
        (Provision::Pull, None, None) => "pull".into(),
    }
}

/// The name, the policy, the image on the node, the offers, and the expected plan.
type Case<'a> = (&'a str, PullPolicy, &'a str, &'a [&'a str], &'a str);

#[test]
fn only_loads_of_trusted_nodes_come_before_the_registry() {
    use PullPolicy::{Always, IfNotPresent, Never};
    let pinned = format!("app@sha256:{}", "0".repeat(64));
    let cases: &[Case<'_>] = &[
        // The node lacks the image.
        ("app:1", IfNotPresent, "", &[], "pull"),
        ("app:1", IfNotPresent, "", &["server: loaded 1", "agent: loaded 2"], "copy server"),
        ("app:1", IfNotPresent, "", &["agent: loaded 1", "third: loaded 1 from agent"], "pull, or copy agent"),
        ("app:1", IfNotPresent, "", &["server: loaded 1 from agent"], "pull, or copy server"),
        ("app:1", IfNotPresent, "", &["server: loaded long ago"], "pull, or copy server"),
        ("app:1", IfNotPresent, "", &["server: pulled"], "pull, or copy server"),
        ("app:1", Never, "", &["agent: loaded 1"], "copy agent"),
        ("app:1", Never, "", &["server: pulled"], "wait"),
        ("app:1", Always, "", &["server: loaded 1"], "pull"),
        (&pinned, IfNotPresent, "", &["agent: pulled"], "pull"),
        (&pinned, IfNotPresent, "", &["server: pulled"], "pull, or copy server"),
        // The name has a new load.
        ("app:1", IfNotPresent, "loaded 1 from server", &["server: loaded 1"], "use"),
        ("app:1", IfNotPresent, "loaded 1 from server", &["server: loaded 2"], "copy server"),
        ("app:1", IfNotPresent, "loaded 1 from agent", &["agent: loaded 2"], "copy agent"),
        ("app:1", IfNotPresent, "loaded 1 from server", &["agent: loaded 2"], "use"),
        ("app:1", IfNotPresent, "pulled", &["server: loaded 1"], "copy server"),
        ("app:1", IfNotPresent, "pulled", &["agent: loaded 1"], "use"),
        ("app:1", IfNotPresent, "loaded 1", &["server: loaded 2"], "copy server"),
        ("app:1", IfNotPresent, "loaded 3", &["server: loaded 2"], "use"),
        // The tag is latest.
        ("app", Always, "loaded 1", &[], "use"),
        ("app", Always, "", &["server: loaded 1"], "copy server"),
        ("app", Always, "loaded 1 from server", &["server: loaded 1"], "use"),
        ("app", Always, "loaded 1 from server", &[], "pull, or use"),
        ("app", Always, "loaded 1 from agent", &["agent: loaded 1"], "pull, or use"),
        ("app", Always, "loaded long ago", &[], "pull, or use"),
        ("app", Always, "", &["server: pulled"], "pull"),
        ("app:1", Always, "loaded 1", &[], "pull"),
    ];
    for (name, policy, present, offers, expected) in cases {
        let found = plan(&sources(name, *policy, present, offers), &PullFailures::default());
        assert_eq!(found, *expected, "{name} {policy:?} {present:?} {offers:?}");
    }
}

#[test]
fn a_confined_pod_gets_a_pulled_image_only_by_the_word_of_its_registry() {
    let mut sources = sources("app:1", PullPolicy::IfNotPresent, "", &["server: pulled"]);
    sources.is_confined = true;
    assert_eq!(plan(&sources, &PullFailures::default()), "pull");
    assert_eq!(sources.layer_source(), sources.offers.first());
}

#[test]
fn a_new_load_ends_the_back_off_and_a_failed_copy_does_not() {
    let first = sources("app:1", PullPolicy::IfNotPresent, "", &["agent: loaded 1"]);
    let mut failures = PullFailures::default();
    failures.record(&first.reference, &ImageError::NotFound("unknown".into()), false, Duration::ZERO);
    assert_eq!(plan(&first, &failures), "copy agent");
    failures.set_failed_copy(Some("loaded 1".into()));
    assert_eq!(plan(&first, &failures), "wait");
    assert_eq!(plan(&sources("app:1", PullPolicy::IfNotPresent, "", &["agent: loaded 2"]), &failures), "copy agent");
    let outdated = sources("app:1", PullPolicy::IfNotPresent, "pulled", &["server: loaded 1"]);
    assert_eq!(plan(&outdated, &failures), "wait", "a rollout must not pass with the old image");
}

#[test]
fn the_usual_start_asks_no_other_node() {
    use PullPolicy::{Always, IfNotPresent};
    let with_source = Search::TrustedAnd("agent".into());
    // The last column has the occasions that search: `Restart`, `First` and `Rollout`.
    for (name, policy, present, search, occasions) in [
        ("app:1", IfNotPresent, "", &Search::All, [true, true, true]),
        ("app:1", IfNotPresent, "pulled", &Search::Trusted, [false, false, true]),
        ("app:1", IfNotPresent, "loaded 1", &Search::Trusted, [false, false, true]),
        ("app:1", IfNotPresent, "loaded 1 from agent", &with_source, [false, true, true]),
        ("app:1", Always, "pulled", &Search::Trusted, [false, false, false]),
        ("app", Always, "pulled", &Search::Trusted, [false, true, true]),
        ("app", Always, "loaded 1", &Search::Trusted, [false, false, true]),
        ("app", Always, "loaded 1 from agent", &with_source, [true, true, true]),
    ] {
        let sources = sources(name, policy, present, &[]);
        let starts = [Start::Restart, Start::First, Start::Rollout];
        let found = starts.map(|start| sources.search(start, &PullFailures::default(), Duration::ZERO));
        assert_eq!(found, occasions.map(|asks| asks.then(|| search.clone())), "{name} {policy:?} {present:?}");
    }
}

#[test]
fn a_pod_that_has_waited_for_long_searches_rarely_but_before_each_pull() {
    let sources = sources("app:1", PullPolicy::IfNotPresent, "", &[]);
    let mut failures = PullFailures::default();
    failures.record(&sources.reference, &ImageError::NotFound("unknown".into()), false, Duration::ZERO);
    let mut searches = Vec::new();
    for lookup in 0..26 {
        if sources.search(Start::First, &failures, Duration::ZERO).is_some() {
            searches.push(lookup);
        }
        failures.record_lookup();
    }
    assert_eq!(searches[10..], [10, 11, 12, 18, 24]);
    assert_eq!(sources.search(Start::First, &failures, Duration::from_secs(10)), Some(Search::All));
}

#[test]
fn an_agent_chooses_neither_the_name_nor_a_future_time() {
    let copy = offer("agent: loaded 999").copy(&"app:1".parse().unwrap());
    assert_eq!(copy.image.name, "docker.io/library/app:1");
    assert_eq!(copy.origin.loaded_at, Some(MicroTime(Time::from_secs(100))));
    assert_eq!(copy.origin.copied_from.as_deref(), Some("agent"));
}

#[test]
fn ready_nodes_of_the_same_architecture_are_asked() {
    let nodes = [
        node("asker", TRUSTED, "amd64", "True"),
        node("agent", "", "amd64", "True"),
        node("arm", TRUSTED, "arm64", "True"),
        node("ignored", IGNORED, "amd64", "True"),
        node("lost", TRUSTED, "amd64", "Unknown"),
        node("server", TRUSTED, "amd64", "True"),
        node("source", "", "amd64", "True"),
    ]
    .map(Arc::new);
    let suppliers = Suppliers::new(&nodes);
    for (search, expected) in [
        (Search::All, "server agent source"),
        (Search::Trusted, "server"),
        (Search::TrustedAnd("source".into()), "server source"),
        (Search::TrustedAnd("ignored".into()), "server"),
    ] {
        let asked = suppliers.to_ask(&nodes[0], &search, 0);
        let names: Vec<&str> = asked.iter().map(|node| node.metadata.name.as_str()).collect();
        assert_eq!(names.join(" "), expected, "{search:?}");
    }
}

#[test]
fn repeated_searches_reach_all_nodes_of_a_large_cluster() {
    let nodes: Vec<_> = (0..100).map(|number| Arc::new(node(&format!("n{number}"), "", "amd64", "True"))).collect();
    let suppliers = Suppliers::new(&nodes);
    let mut reached = BTreeSet::new();
    for seed in [0, 125, 250, 375] {
        let asked = suppliers.to_ask(&nodes[0], &Search::All, seed);
        assert_eq!(asked.len(), MAX_ASKED_NODES);
        reached.extend(asked.into_iter().map(|node| node.metadata.name.clone()));
    }
    assert_eq!(reached.len(), 99);
}
