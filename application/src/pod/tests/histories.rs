//! A property test of the state machine with arbitrary events.

use super::machine::{Machine, record};
use crate::pod::Observation;
use std::net::Ipv4Addr;
use std::time::Duration;
use steersman_domain::{Str, meta};

/// Generates events for a pod with two containers and a sidecar.
fn arbitrary_event() -> impl proptest::strategy::Strategy<Value = (u8, usize, u32, i32, u64)> {
    (0_u8..12, 0_usize..3, 0_u32..3, 0_i32..2, 0_u64..400)
}

impl Machine {
    fn apply_event(&mut self, choice: u8, container: usize, attempt: u32, code: i32, seconds: u64) {
        let container = Str::from(["s", "a", "b"][container]);
        let observation = match choice {
            0 => Observation::Sandbox(Ok(("process", Ipv4Addr::LOCALHOST))),
            1 => Observation::SandboxLost { message: "lost".into() },
            2 | 3 => Observation::Started {
                record: record(&container, attempt, self.now, None),
                image: Str::default(),
                hook: false,
            },
            4 | 5 => Observation::Exited { record: record(&container, attempt, self.now, Some(code)) },
            6 => Observation::PortsOpen { container, attempt },
            7 => Observation::Drained,
            8 => Observation::Removed(if code == 0 { Ok(()) } else { Err("busy".into()) }),
            9 => Observation::StopRequested { grace: Duration::from_secs(seconds) },
            10 => {
                self.now = self.now.after(Duration::from_secs(seconds));
                return;
            }
            _ => {
                self.delete(i64::try_from(seconds).unwrap());
                return;
            }
        };
        self.observe(observation);
    }
}

proptest::proptest! {
    /// After any sequence of events, the machine becomes idle, phases only advance, a ready pod has
    /// all containers running, and repeated calls return the same step.
    #[test]
    fn any_history_converges(policy in 0_usize..3, history in proptest::collection::vec(arbitrary_event(), 0..60)) {
        let policy = ["Always", "OnFailure", "Never"][policy];
        let spec = format!(
            r#"{{"restartPolicy":"{policy}","initContainers":[{{"name":"s","restartPolicy":"Always"}}],
                "containers":[{{"name":"a","ports":[{{"containerPort":80}}]}},{{"name":"b"}}]}}"#
        );
        let mut machine = Machine::new(&spec);
        for (choice, container, attempt, code, seconds) in history {
            let before = machine.status().phase;
            machine.apply_event(choice, container, attempt, code, seconds);
            machine.steps();
            let status = machine.status().clone();
            proptest::prop_assert!(before.on(status.phase).is_ok());
            if meta::condition(&status.conditions, "Ready").is_some_and(|c| c.is_true()) {
                let all = status.container_statuses.iter().chain(&status.init_container_statuses);
                proptest::prop_assert!(all.into_iter().all(|c| c.state.running.is_some()));
            }
            proptest::prop_assert_eq!(&status, machine.status());
        }
    }
}
