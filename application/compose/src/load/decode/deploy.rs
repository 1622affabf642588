//! Decodes the key `deploy`.

use crate::load::error::LoadError;
use crate::load::fields::Fields;
use crate::load::node::Node;
use crate::load::scalars::{self, parsed};
use crate::model::{
    Deploy, DeviceRequest, Limits, Resources, RestartCondition, RestartPolicy, UpdateConfig, UpdateOrder,
};

pub(super) fn deploy(fields: &mut Fields<'_>) -> Result<Deploy, LoadError> {
    fields.allow(&["endpoint_mode", "placement", "rollback_config"]);
    Ok(Deploy {
        mode: fields.text("mode")?,
        replicas: fields.get("replicas", scalars::count)?,
        labels: fields.pairs("labels")?,
        resources: fields.nested("resources", resources)?.unwrap_or_default(),
        restart_policy: fields.nested("restart_policy", restart_policy)?,
        update_config: fields.nested("update_config", update_config)?.unwrap_or_default(),
        keys: fields.keys(),
    })
}

fn resources(fields: &mut Fields<'_>) -> Result<Resources, LoadError> {
    Ok(Resources {
        limits: fields.nested("limits", limits)?.unwrap_or_default(),
        reservations: fields.nested("reservations", reservations)?.unwrap_or_default(),
        keys: fields.keys(),
    })
}

fn limits(fields: &mut Fields<'_>) -> Result<Limits, LoadError> {
    Ok(Limits { pids: fields.non_zero("pids", scalars::limit)?, ..cpus_and_memory(fields)? })
}

fn reservations(fields: &mut Fields<'_>) -> Result<Limits, LoadError> {
    fields.allow(&["generic_resources"]);
    Ok(Limits { devices: fields.list("devices", device_request)?, ..cpus_and_memory(fields)? })
}

pub(super) fn device_request(fields: &mut Fields<'_>) -> Result<DeviceRequest, LoadError> {
    fields.allow(&["options"]);
    fields.exclusive("count", "device_ids")?;
    let device_ids = fields.texts("device_ids")?;
    let default_count = if device_ids.is_empty() { Some(-1) } else { None };
    Ok(DeviceRequest {
        driver: fields.text("driver")?,
        capabilities: fields.texts("capabilities")?,
        count: fields.get("count", device_count)?.or(default_count),
        device_ids,
        keys: fields.keys(),
    })
}

fn device_count(node: &Node) -> Result<i64, LoadError> {
    parsed(node, "a whole number, or all", |text| if text == "all" { Some(-1) } else { text.parse::<i64>().ok() })
}

fn cpus_and_memory(fields: &mut Fields<'_>) -> Result<Limits, LoadError> {
    Ok(Limits {
        cpus: fields.non_zero("cpus", scalars::cpus)?,
        memory: fields.non_zero("memory", scalars::bytes)?,
        pids: None,
        devices: Vec::new(),
        keys: fields.keys(),
    })
}

fn restart_policy(fields: &mut Fields<'_>) -> Result<RestartPolicy, LoadError> {
    Ok(RestartPolicy {
        condition: fields.get("condition", restart_condition)?,
        max_attempts: fields.get("max_attempts", scalars::count)?,
        delay: fields.get("delay", scalars::duration)?,
        window: fields.get("window", scalars::duration)?,
        keys: fields.keys(),
    })
}

/// Reads a condition. Docker also takes the values of `restart` here.
fn restart_condition(node: &Node) -> Result<RestartCondition, LoadError> {
    parsed(node, "none, on-failure or any", |text| match text {
        "none" | "no" => Some(RestartCondition::None),
        "on-failure" => Some(RestartCondition::OnFailure),
        "any" | "always" | "unless-stopped" => Some(RestartCondition::Any),
        _ => None,
    })
}

fn update_config(fields: &mut Fields<'_>) -> Result<UpdateConfig, LoadError> {
    fields.allow(&["delay", "failure_action", "max_failure_ratio", "monitor"]);
    Ok(UpdateConfig {
        parallelism: fields.get("parallelism", scalars::count)?,
        order: fields.get("order", update_order)?,
        keys: fields.keys(),
    })
}

fn update_order(node: &Node) -> Result<UpdateOrder, LoadError> {
    parsed(node, "start-first or stop-first", |text| match text {
        "start-first" => Some(UpdateOrder::StartFirst),
        "stop-first" => Some(UpdateOrder::StopFirst),
        _ => None,
    })
}
