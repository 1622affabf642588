//! Limits for length, nesting and cost. Tests run on stacks of 2 MiB.

use super::{messages, outcome};
use crate::{compile_pattern, text};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::json;

#[test]
fn deep_and_long_expressions_are_refused() {
    for rule in [
        format!("{}true{}", "(".repeat(3000), ")".repeat(3000)),
        format!("{}1 > 0", "1 + ".repeat(3000)),
        format!("self{} == 1", ".a".repeat(3000)),
        format!("{}true", "true ? true : ".repeat(300)),
    ] {
        let found = outcome(&rule);
        assert!(found.contains("recursion limit exceeded"), "{}", &found[found.len().saturating_sub(300)..]);
    }
    assert!(outcome(&format!("'{}' == ''", "a".repeat(100_000))).contains("code point size exceeds limit"));
}

#[test]
fn the_deepest_expressions_are_evaluated() {
    assert_eq!(outcome(&format!("{}true{}", "self.list.exists(x, ".repeat(90), ")".repeat(90))), "");
    assert_eq!(outcome(&format!("{}1 > 0", "1 + ".repeat(90))), "");
}

#[test]
fn a_true_alternative_does_not_hide_the_cost_limit() {
    let rule = "lists.range(200).all(a, lists.range(200).all(b, lists.range(200).all(c, true))) || true";
    let found = messages(json!([{"rule": rule}, {"rule": "false"}]));
    assert_eq!(found.len(), 1, "{found:?}");
    assert!(found[0].contains("no further validation rules will be run due to call cost exceeds limit"), "{found:?}");
}

#[test]
fn values_cannot_grow_without_limit() {
    assert!(outcome(&format!("['ab']{}.size() > 0", ".map(s, s + s)".repeat(40))).contains("cost limit exceeded"));
    assert!(outcome(&format!("[1]{}.size() > 0", ".map(x, [[x, x]])".repeat(40))).contains("nested deeper"));
}

#[test]
fn fuzz_cel() {
    steersman_domain::testing::fuzz(&Vec::from_iter(include_str!("true.cel").lines()), |rule| {
        assert!(!outcome(&String::from_utf8_lossy(rule)).contains("internal error"));
    });
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn decoders_never_panic(input in "[-+0-9.:TZhmsµé_\\\\QEpd{}\\[\\]^]{0,24}") {
        _ = (text::schema_duration(&input), text::timestamp(&input), text::date(&input), text::unescape(&input));
        _ = compile_pattern(&input);
    }
}
