//! `steer ask` and `steer send`: messages to workers, which are pods that run functions, and to
//! their services.

use crate::client::{Api, ApiRequest, TargetFlags};
use crate::out;
use anyhow::Context as _;
use clap::Args;
use serde_json::Value;
use std::io::Read as _;
use std::time::Duration;
use steersman_domain::ports::{Recipient, RecipientKind};

/// The arguments of `ask` and `send`.
#[derive(Debug, Args)]
pub struct Message {
    /// NAME, pod/NAME or service/NAME
    #[arg(value_name = "RECIPIENT")]
    to: String,
    /// JSON value to send, or `-` to read it from standard input. Anything that is not valid JSON is sent as a string.
    /// Default: `null`
    #[arg(value_name = "VALUE", allow_hyphen_values = true)]
    value: Option<String>,
    /// Timeout, such as `500ms`, `30s` or `2m`
    #[arg(long, value_name = "SPAN", default_value = "30s", value_parser = steersman_domain::spans::read)]
    timeout: Duration,
    #[command(flatten)]
    target: TargetFlags,
}

/// Sends a request and prints the response; strings are printed without quotes.
///
/// # Errors
/// When the server rejects the request or the response times out.
pub async fn ask(message: Message) -> anyhow::Result<()> {
    let response = post_message(&message, "ask").await?;
    out::println(match &response {
        Value::String(text) => text.clone(),
        other => serde_json::to_string_pretty(other)?,
    })
}

/// Sends a message, and prints a confirmation once it is in the mailbox.
///
/// # Errors
/// When the server rejects the request, or the mailbox stays full until the timeout.
pub async fn send(message: Message) -> anyhow::Result<()> {
    post_message(&message, "send").await?;
    out::println(format!("sent to {}", message.to))
}

async fn post_message(message: &Message, subresource: &'static str) -> anyhow::Result<Value> {
    let api = Api::new(&message.target.client)?;
    let namespace = message.target.namespace(&api.namespace);
    let to = Recipient::parse(&message.to, &namespace).map_err(anyhow::Error::msg)?;
    let plural = if to.kind == RecipientKind::Service { "services" } else { "pods" };
    let path = format!("/api/v1/namespaces/{namespace}/{plural}/{}/{subresource}", to.name);
    let call = ApiRequest::post(path, &parse_value(message.value.as_deref())?);
    Ok(api.json(call.query("withinMilliseconds", message.timeout.as_millis().to_string())).await?)
}

/// Parses the value argument.
fn parse_value(text: Option<&str>) -> anyhow::Result<Value> {
    let mut read = String::new();
    let text = match text {
        None => return Ok(Value::Null),
        Some("-") => {
            std::io::stdin().read_to_string(&mut read).context("standard input")?;
            read.trim_end_matches('\n')
        }
        Some(text) => text,
    };
    Ok(serde_json::from_str(text).unwrap_or_else(|_| Value::String(text.to_owned())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn values_are_json_or_else_strings() {
        for (text, wanted) in [
            ("7", json!(7)),
            ("hello", json!("hello")),
            ("{\"a\": 1}", json!({"a": 1})),
            ("{a}", json!("{a}")),
            ("\"7\"", json!("7")),
            ("-5", json!(-5)),
        ] {
            assert_eq!(parse_value(Some(text)).expect("a value"), wanted);
        }
        assert_eq!(parse_value(None).expect("a value"), Value::Null);
    }
}
