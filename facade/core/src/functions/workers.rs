//! Small built-in functions that serve as examples and for trying things out.

use super::{Context, RegisterError, Registry, Reply};
use serde::Deserialize;
use serde_json::{Number, Value, json};
use std::time::Duration;
use steersman_domain::ports::MessageError;

/// Registers `workers/echo_worker`, `processor_worker`, `aggregator_worker`, `generator_worker` and
/// `calculator_worker`.
///
/// # Errors
/// Fails if one of the names is already registered.
pub fn register(registry: &Registry) -> Result<(), RegisterError> {
    registry.register("workers/echo_worker", echo)?;
    registry.register("workers/processor_worker", process)?;
    registry.register("workers/aggregator_worker", aggregate)?;
    registry.register("workers/generator_worker", generate)?;
    registry.register("workers/calculator_worker", calculate)
}

/// Formats a value for people: strings without quotes.
fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

#[derive(Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Echo {
    prefix: String,
}

impl Default for Echo {
    fn default() -> Self {
        Echo { prefix: "ECHO".into() }
    }
}

/// Responds with `PREFIX: VALUE`.
async fn echo(mut ctx: Context, parameters: Echo) {
    let prefix = parameters.prefix;
    let worker = ctx.worker().clone();
    worker.log(format!("echo worker started with prefix {prefix:?}"));
    ctx.answer_each(|value: Value| {
        let response = format!("{prefix}: {}", plain(&value));
        worker.log(&response);
        async move { Ok::<String, String>(response) }
    })
    .await;
    worker.log("echo worker stopped");
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Process {
    /// `uppercase` (the default), `lowercase` or `reverse`. Any other value leaves the text
    /// unchanged.
    operation: Option<String>,
    /// Name of a pod, or of a Service if there is no such pod.
    forward_to: Option<String>,
}

/// Transforms texts, responds with the result, and forwards it.
async fn process(mut ctx: Context, parameters: Process) {
    let operation = parameters.operation.as_deref().unwrap_or("uppercase");
    ctx.log(format!("processor worker started with operation {operation}"));
    while let Some(message) = ctx.next().await {
        let (value, reply) = match message.open::<Value>() {
            Ok(opened) => opened,
            Err(error) => {
                ctx.log(error);
                continue;
            }
        };
        let text = plain(&value);
        let changed = match operation {
            "uppercase" => text.to_uppercase(),
            "lowercase" => text.to_lowercase(),
            "reverse" => text.chars().rev().collect(),
            _ => text.clone(),
        };
        ctx.log(format!("{text} -> {changed}"));
        reply.answer(changed.clone());
        if let Some(to) = &parameters.forward_to
            && let Err(error) = forward(&ctx, to, &changed).await
        {
            ctx.log(format!("failed to forward {changed:?}: {error}"));
        }
    }
    ctx.log("processor worker stopped");
}

/// Sends to the pod of this name, or to the Service if there is no such pod.
async fn forward(ctx: &Context, to: &str, value: &str) -> Result<(), MessageError> {
    if to.contains('/') {
        return ctx.send(to, value.to_owned()).await;
    }
    match ctx.send(&format!("pod/{to}"), value.to_owned()).await {
        Err(MessageError::NotFound(_)) => ctx.send(&format!("service/{to}"), value.to_owned()).await,
        result => result,
    }
}

#[derive(Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Aggregate {
    window_size: usize,
}

impl Default for Aggregate {
    fn default() -> Self {
        Aggregate { window_size: 5 }
    }
}

/// Collects values in windows. A full window is the response to all requests in it; requests of an
/// incomplete last window get `null`.
async fn aggregate(mut ctx: Context, parameters: Aggregate) -> Result<(), String> {
    if parameters.window_size == 0 {
        return Err("window_size is 0: it must be at least 1".into());
    }
    ctx.log(format!("aggregator worker started with windows of {}", parameters.window_size));
    let mut window: Vec<Value> = Vec::new();
    let mut replies: Vec<Reply> = Vec::new();
    while let Some(message) = ctx.next().await {
        let Ok((value, reply)) = message.open::<Value>() else { continue };
        ctx.log(format!("received {}", plain(&value)));
        window.push(value);
        if reply.is_wanted() {
            replies.push(reply);
        }
        if window.len() < parameters.window_size {
            continue;
        }
        let messages = std::mem::take(&mut window);
        let report = json!({"count": messages.len(), "sample": messages.first(), "messages": messages});
        ctx.log(&report);
        replies.drain(..).for_each(|reply| reply.answer(report.clone()));
    }
    replies.into_iter().for_each(|reply| reply.answer(Value::Null));
    ctx.log("aggregator worker stopped");
    Ok(())
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Generate {
    /// Name of a Service, or of a pod if there is no such Service.
    target: String,
    /// Seconds between two messages.
    #[serde(default = "two")]
    interval: f64,
    #[serde(default = "ten")]
    count: u64,
}

fn two() -> f64 {
    2.0
}

fn ten() -> u64 {
    10
}

/// Time that the target has to start.
const TARGET_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval between attempts while the target is not ready.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Sends messages of the form `message-N-RANDOM` to a Service or pod.
async fn generate(ctx: Context, parameters: Generate) -> Result<(), String> {
    let interval = Duration::try_from_secs_f64(parameters.interval);
    let interval = interval.map_err(|error| format!("invalid interval {}: {error}", parameters.interval))?;
    let target = &parameters.target;
    ctx.log(format!("generator worker started: {} messages to {target}", parameters.count));
    for number in 0..parameters.count {
        let text = format!("message-{number}-{}", 1000 + ctx.random() % 9000);
        match send_when_ready(&ctx, target, &text).await {
            Ok(()) => ctx.log(format!("sent {text} to {target}")),
            Err(error) => ctx.log(format!("failed to send {text}: {error}")),
        }
        if !ctx.sleep(interval).await {
            break;
        }
    }
    ctx.log("generator worker stopped");
    Ok(())
}

/// Sends to the Service of this name, or to the pod if there is no such Service. Waits for a target
/// that is still starting.
async fn send_when_ready(ctx: &Context, target: &str, text: &str) -> Result<(), MessageError> {
    let mut waited = Duration::ZERO;
    loop {
        let sent = match ctx.send(&format!("service/{target}"), text.to_owned()).await {
            Err(MessageError::NotFound(_)) => ctx.send(&format!("pod/{target}"), text.to_owned()).await,
            result => result,
        };
        let is_starting =
            matches!(sent, Err(MessageError::NotFound(_) | MessageError::NotReady(_) | MessageError::NoEndpoint(_)));
        if !is_starting || waited >= TARGET_TIMEOUT || !ctx.sleep(RETRY_INTERVAL).await {
            return sent;
        }
        waited += RETRY_INTERVAL;
    }
}

#[derive(Deserialize)]
struct Calculation {
    operation: String,
    operands: Vec<Number>,
}

/// Responds with the sum, product or average of numbers, and with `null` for an unknown operation.
/// Integers stay integers.
async fn calculate(mut ctx: Context, (): ()) {
    let worker = ctx.worker().clone();
    worker.log("calculator worker started");
    ctx.answer_each(|request: Calculation| {
        let response = evaluate(&request);
        worker.log(format!("{} of {} numbers: {response}", request.operation, request.operands.len()));
        async move { Ok::<Value, String>(response) }
    })
    .await;
    worker.log("calculator worker stopped");
}

fn evaluate(request: &Calculation) -> Value {
    let operands = &request.operands;
    let numbers = || operands.iter().filter_map(Number::as_f64);
    let integers: Option<Vec<i64>> = operands.iter().map(Number::as_i64).collect();
    let folded = |start: i64, fold: fn(i64, i64) -> Option<i64>| {
        integers.as_ref().and_then(|integers| integers.iter().try_fold(start, |sum, next| fold(sum, *next)))
    };
    match request.operation.as_str() {
        "sum" => folded(0, i64::checked_add).map_or_else(|| json!(numbers().sum::<f64>()), |sum| json!(sum)),
        "product" => folded(1, i64::checked_mul).map_or_else(|| json!(numbers().product::<f64>()), |all| json!(all)),
        "average" if operands.is_empty() => json!(0),
        "average" => json!(numbers().sum::<f64>() / operands.len() as f64),
        _ => Value::Null,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_stay_integers() {
        for (operation, operands, expected) in [
            ("sum", json!([1, 2, 3, 4, 5]), json!(15)),
            ("product", json!([2, 3, 4]), json!(24)),
            ("average", json!([10, 20, 30, 40]), json!(25.0)),
            ("average", json!([]), json!(0)),
            ("sum", json!([0.5, 1]), json!(1.5)),
            ("sum", json!([i64::MAX, 1]), json!(i64::MAX as f64 + 1.0)),
            ("root", json!([4]), Value::Null),
        ] {
            let request = json!({"operation": operation, "operands": operands});
            assert_eq!(evaluate(&serde_json::from_value(request).expect("a sum")), expected, "{operation} {operands}");
        }
    }
}
