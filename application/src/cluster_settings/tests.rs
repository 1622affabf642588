use super::*;
use std::collections::BTreeSet;
use steersman_domain::{ConfigMap, Secret, Str};

fn members(names: &str) -> BTreeSet<Str> {
    names.split(' ').map(Str::from).collect()
}

fn declaration(server: &str, value: &str) -> Declaration {
    Declaration { server: server.into(), summary: value.into(), value: value.into() }
}

fn alerts(from: &str, summary: &str, lack: Option<Lack>) -> Usages {
    Usages::from([("alerts".to_owned(), Usage { from: from.into(), summary: summary.into(), lack })])
}

#[test]
fn the_last_change_holds_until_it_is_withdrawn() {
    // The server that starts, its flag, the members, and the value for servers without flags.
    let steps = [
        ("a", Some("1"), "a b c", Some("1")),
        ("b", None, "a b c", Some("1")),
        ("b", Some("2"), "a b c", Some("2")),
        ("a", Some("1"), "a b c", Some("2")),
        ("a", Some("3"), "a b c", Some("3")),
        ("a", None, "a b c", Some("2")),
        // The value outlasts its server, until another one has the flag.
        ("c", None, "a c", Some("2")),
        ("c", Some("4"), "a c", Some("4")),
        ("c", None, "a c", None),
    ];
    let mut secret = Secret::default();
    for (server, flag, names, expected) in steps {
        let mut declarations = Declarations::of(&secret);
        match flag {
            Some(value) => declarations.declare(declaration(server, value), &members(names)),
            None => declarations.withdraw(server),
        }
        assert_eq!(declarations.latest().map(|latest| latest.value.as_str()), expected, "{server} with {flag:?}");
        declarations.write_to(Setting::Alerts, &mut secret);
    }
}

#[test]
fn lacks_and_different_flags_are_problems_while_their_servers_are_members() {
    let all = members("a b c");
    let lack = Lack { cause: "no program".into(), remedy: "Install it.".into() };
    let mut record = Record::default();
    record.report(&"a".into(), alerts("a", "1", None), &all);
    record.report(&"c".into(), alerts("a", "0", None), &all);
    assert!(record.problems().is_empty(), "c has only not followed yet");

    record.report(&"b".into(), alerts("b", "2", Some(lack)), &all);
    let mut map = ConfigMap::default();
    record.write_to(&mut map);
    let servers: Vec<_> = Record::of(&map).problems().into_iter().map(|problem| problem.server).collect();
    assert_eq!(servers, [Some("b".into()), None]);

    record.report(&"a".into(), Usages::new(), &members("a c"));
    record.forget_withdrawn(Setting::Alerts, &Declarations::default());
    assert!(record.is_empty());
}
