//! Parses the parameters of a function.

use super::message::short_type_name;
use serde::de::DeserializeOwned;

/// Parses parameters. The error names the field.
pub(crate) fn parse<P: DeserializeOwned>(document: Option<&str>) -> Result<P, String> {
    let read = |text: &str| {
        // Tracking the path is slow, so it is only done to explain an error.
        if let Ok(value) = serde_json::from_str(text) {
            return Ok(value);
        }
        let mut json = serde_json::Deserializer::from_str(text);
        let value = serde_path_to_error::deserialize(&mut json).map_err(|error| {
            let path = error.path().to_string();
            let field = if path == "." { String::new() } else { format!("field {path:?}: ") };
            format!("{field}{}", error.into_inner())
        })?;
        json.end().map_err(|error| error.to_string())?;
        Ok(value)
    };
    match document {
        Some(text) => read(text),
        None => read("{}").or_else(|error: String| {
            read("null")
                .map_err(|_| format!("{} requires parameters, but none were given: {error}", short_type_name::<P>()))
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::Deserialize;

    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Echo {
        prefix: String,
        #[serde(default)]
        times: Vec<u32>,
    }

    #[test]
    fn parameters_that_do_not_parse_name_the_field() {
        let good: Echo = parse(Some(r#"{"prefix":"a","times":[1]}"#)).expect("good");
        assert_eq!(good, Echo { prefix: "a".into(), times: vec![1] });
        for (document, expected) in [
            (None, "missing field `prefix`"),
            (Some("{}"), "missing field `prefix`"),
            (Some(r#"{"prefix":"a","times":[1,-1]}"#), "field \"times[1]\""),
            (Some(r#"{"prefix":"a","colour":1}"#), "unknown field `colour`"),
            (Some(r#"{"prefix":"a"} x"#), "trailing"),
            (Some("{"), "EOF"),
        ] {
            let error = parse::<Echo>(document).expect_err(expected);
            assert!(error.contains(expected), "{document:?}: {error}");
        }
        parse::<()>(None).expect("none are needed");
        assert_eq!(parse::<Option<Echo>>(None), Ok(None));
    }
}
