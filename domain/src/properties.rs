//! Property tests for the quantity and selector parsers.

use crate::selector::{FieldSelector, Selector};
use crate::{Map, Quantity, Str};
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

/// Quantity suffixes, each with its factor in thousandths.
const SUFFIXES: [(&str, i64); 7] =
    [("m", 1), ("", 1000), ("k", 1_000_000), ("Ki", 1_024_000), ("e3", 1_000_000), ("E-3", 1), ("Mi", 1000 << 20)];

/// Generates strings that are almost valid quantities or selectors.
fn near_miss() -> impl Strategy<Value = String> {
    let tokens = "0 1 999999999999999999 . - + e E Ki Ei n a/b = ! ( ) , < > \\ in notin é".split(' ').chain([" "]);
    vec(select(tokens.collect::<Vec<_>>()), 0..8).prop_map(|tokens| tokens.concat())
}

/// Returns the text of a label requirement, and whether it should match if the label has the value `label`.
fn requirement(key: u8, form: u8, value: u8, label: Option<u8>) -> (String, bool) {
    match form {
        0 => (format!("k{key}={value}"), label == Some(value)),
        1 => (format!("k{key} != {value}"), label != Some(value)),
        2 => (format!(" k{key} in ( 0,{value} )"), label == Some(value) || label == Some(0)),
        3 => (format!("k{key} notin({value})"), label != Some(value)),
        4 => (format!("k{key}"), label.is_some()),
        5 => (format!("! k{key}"), label.is_none()),
        6 => (format!("k{key}>{value}"), label.is_some_and(|label| label > value)),
        _ => (format!("k{key} < {value}"), label.is_some_and(|label| label < value)),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1000, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_quantity_is_its_number_times_its_suffix(number in -100_000..100_000_i64, suffix in select(&SUFFIXES[..])) {
        prop_assert_eq!(Quantity::parse(&format!("{number}{}", suffix.0)).unwrap().milli(), number * suffix.1);
    }

    #[test]
    fn the_canonical_form_keeps_the_amount(text in r"[+-]?[0-9]{1,7}(\.[0-9]{0,5})?([numkMGT]|[KMGT]i|[eE]-?[0-9])?") {
        let quantity = Quantity::parse(&text).unwrap();
        let reread = Quantity::parse(quantity.canonical().as_str()).unwrap();
        prop_assert_eq!(reread.amount(), quantity.amount());
        prop_assert_eq!(reread.canonical().amount(), quantity.amount());
    }

    #[test]
    fn a_label_selector_matches_if_all_requirements_do(
        parts in vec((0..3_u8, 0..8_u8, 0..3_u8), 0..4),
        labels in btree_map(0..3_u8, 0..3_u8, 0..3),
    ) {
        let parts = parts.iter().map(|(key, form, value)| requirement(*key, *form, *value, labels.get(key).copied()));
        let (texts, verdicts): (Vec<_>, Vec<_>) = parts.unzip();
        let labels: Map<Str> = labels.iter().map(|(k, v)| (Str::from(format!("k{k}")), Str::from(v.to_string()))).collect();
        prop_assert_eq!(Selector::parse(&texts.join(",")).unwrap().matches(&labels), !verdicts.contains(&false));
    }

    #[test]
    fn a_field_selector_has_the_values_that_were_escaped(values in vec(r"[a,=!\\é]{0,6}", 1..3), sign in "=|==|!=") {
        let escape = |value: &String| value.replace('\\', r"\\").replace(',', r"\,").replace('=', r"\=");
        let parts: Vec<_> = values.iter().map(|value| format!("a.b{sign}{}", escape(value))).collect();
        let parsed = FieldSelector::parse(&parts.join(",")).unwrap().0;
        prop_assert!(parsed.iter().all(|part| part.path == "a.b" && part.equal == (sign != "!=")), "{:?}", parsed);
        prop_assert_eq!(parsed.iter().map(|part| part.value.to_string()).collect::<Vec<_>>(), values);
    }

    #[test]
    fn any_text_is_parsed_or_quoted_in_the_error(text in near_miss()) {
        let quantity = Quantity::parse(&text).map(|quantity| quantity.canonical()).map_err(|error| error.to_string());
        let errors = [quantity.err(), Selector::parse(&text).err(), FieldSelector::parse(&text).err()];
        for error in errors.into_iter().flatten() {
            prop_assert!(error.contains(&format!("{text:?}")), "{}", error);
        }
    }
}
