//! Runs the connection tests of `steer why`.

use super::TrafficDrain;
use crate::node_agent::core::{Core, PodView};
use crate::replies;
use steersman_application::client::ApiError;
use steersman_application::network::trial::{MAX_TRIALS, Trial, TrialRequest};
use steersman_domain::PodPhase;
use steersman_domain::ports::PodStream;

pub(crate) async fn open(
    core: &Core,
    traffic: &dyn TrafficDrain,
    request: TrialRequest,
) -> Result<PodStream, ApiError> {
    let refused = |reason: &str| ApiError::BadRequest(reason.into());
    let TrialRequest { pod, trials, .. } = request;
    if trials.len() > MAX_TRIALS {
        return Err(refused(&format!("a node runs at most {MAX_TRIALS} connection tests at a time")));
    }
    if let Some(pod) = pod {
        let view = core.registry.view(&pod).filter(|view| view.status.phase == PodPhase::Running);
        let view = view.ok_or_else(|| refused("the pod is not running on its node"))?;
        if !trials.iter().all(|trial| could_open(&view, trial)) {
            return Err(refused(
                "connection tests can run only from container and process pods, and only from the pod's own network",
            ));
        }
    }
    let outcomes = traffic.try_connections(trials).await;
    Ok(replies::json(&outcomes))
}

/// Returns whether a program in a pod could open the connection of a trial itself. A function shares the network of
/// the host, but the author of its pod does not choose its code.
fn could_open(view: &PodView, trial: &Trial) -> bool {
    let is_container = view.handler == Some("container");
    let has_own_network = is_container && !view.pod.spec.host_network();
    match trial {
        Trial::FromContainer { pod, .. } => has_own_network && view.status.pod_ip.parse() == Ok(*pod),
        Trial::FromHost(_) => view.handler == Some("process") || (is_container && !has_own_network),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node_agent::core::SharedStatus;
    use serde_json::json;
    use std::net::{Ipv4Addr, SocketAddrV4};
    use std::sync::Arc;
    use steersman_domain::Pod;

    #[test]
    fn a_pod_gets_only_the_trials_that_it_could_make_itself() {
        let to = SocketAddrV4::new(Ipv4Addr::new(192, 0, 2, 1), 80);
        let trials = [
            Trial::FromContainer { pod: Ipv4Addr::new(10, 216, 0, 1), to },
            Trial::FromContainer { pod: Ipv4Addr::new(10, 216, 0, 2), to },
            Trial::FromHost(to),
            Trial::ToListener(vec![to]),
            Trial::FromGateway { service: Default::default(), pod: "u".into() },
        ];
        for (handler, host_network, expected) in [
            ("container", false, [true, false, false, false, false]),
            ("container", true, [false, false, true, false, false]),
            ("process", false, [false, false, true, false, false]),
            ("task", false, [false; 5]),
            ("simulated", true, [false; 5]),
        ] {
            let pod = json!({"spec": {"hostNetwork": host_network}, "status": {"podIP": "10.216.0.1"}});
            let pod: Arc<Pod> = Arc::new(serde_json::from_value(pod).expect("a pod"));
            let view = PodView { status: SharedStatus::Stored(pod.clone()), pod, handler: Some(handler) };
            assert_eq!(trials.each_ref().map(|trial| could_open(&view, trial)), expected, "{handler}");
        }
    }
}
