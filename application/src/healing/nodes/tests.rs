use super::*;
use proptest::prelude::*;
use steersman_domain::Condition;
use steersman_domain::meta::set_condition;

const RULES: RecoveryRules =
    RecoveryRules { restarts: 3, wait: Duration::from_secs(10), patience: Duration::from_secs(60) };

/// A node, its instance and its provisioner, without their loops.
#[derive(Clone, Debug)]
struct Model {
    node: Option<Node>,
    found: Option<ProvisionedNode>,
    /// True if agents exit immediately after their start.
    broken: bool,
    /// True if the agent process is suspended: it runs without heartbeats.
    stopped: bool,
    renewed: Option<MicroTime>,
    now: Time,
    /// All states of the node so far.
    lives: Vec<NodeLife>,
}

impl Model {
    fn new() -> Self {
        let now = Time::from_secs(1_000_000);
        let node = None;
        let found = None;
        let lives = Vec::new();
        Model { node, found, broken: false, stopped: false, renewed: None, now, lives }
    }

    fn start(&mut self, start: u32) {
        let ended = self.broken.then(|| "ended with 1".into());
        self.stopped = false;
        self.found = Some(ProvisionedNode { name: "n".into(), start, ended });
    }

    /// Executes steps and decisions until neither changes anything.
    fn converge(&mut self) {
        for _ in 0..100 {
            match next_step("n", self.node.as_ref(), self.found.as_ref(), (true, self.now)) {
                RecoveryStep::Enter(node) => self.node = Some(*node),
                RecoveryStep::Provision(start) | RecoveryStep::Restart(start) => self.start(start),
                RecoveryStep::Remove => self.found = None,
                RecoveryStep::Report(instance) => self.node.as_mut().expect("there").report(&instance),
                RecoveryStep::Rest => match self.decide() {
                    Some(next) => {
                        self.lives.push(next.state);
                        self.node.as_mut().expect("there").decide(&next);
                    }
                    None => return,
                },
            }
        }
        panic!("does not converge: {self:#?}");
    }

    fn ready(&self) -> Option<&str> {
        let conditions = &self.node.as_ref()?.status.conditions;
        steersman_domain::meta::condition(conditions, "Ready").map(|ready| ready.status.as_str())
    }

    fn decide(&self) -> Option<Recovery> {
        let node = self.node.as_ref()?;
        let signs =
            NodeObservation { instance: &node.instance(), renewed: self.renewed, ready: self.ready(), now: self.now };
        match decide_recovery(&node.recovery()?, &signs, &RULES) {
            RecoveryDecision::To(next) => Some(next),
            RecoveryDecision::Stays(_) => None,
        }
    }

    /// Advances the time. Running agents send heartbeats; missing ones are detected.
    fn advance(&mut self, secs: u64) {
        self.now = self.now.after(Duration::from_secs(secs));
        let speaks = !self.stopped && self.found.as_ref().is_some_and(|found| found.ended.is_none());
        if speaks {
            self.renewed = Some(MicroTime(self.now));
        }
        if let Some(node) = &mut self.node {
            let known = steersman_domain::meta::condition(&node.status.conditions, "Ready").is_some();
            if speaks || known && secs >= 40 {
                let mut ready = Condition::new("Ready", true, "", "", self.now);
                ready.status = if speaks { "True" } else { "Unknown" }.into();
                set_condition(&mut node.status.conditions, ready);
            }
        }
        self.converge();
    }

    fn state(&self) -> NodeLife {
        self.node.as_ref().and_then(Node::recovery).expect("begun").state
    }

    fn kill(&mut self) {
        if let Some(found) = &mut self.found {
            found.ended = Some("was killed".into());
        }
        self.converge();
    }
}

fn healthy() -> Model {
    let mut model = Model::new();
    model.converge();
    assert_eq!(model.state(), NodeLife::Initializing);
    model.advance(1);
    assert_eq!(model.state(), NodeLife::Healthy);
    model.lives.clear();
    model
}

#[test]
fn killed_agent_restarts_immediately_and_is_healthy_after_a_heartbeat() {
    let mut model = healthy();
    model.kill();
    assert_eq!(model.lives, [NodeLife::Failed, NodeLife::Recovering]);
    let recovery = model.node.as_ref().and_then(Node::recovery).expect("kept");
    assert_eq!(recovery.reason, "its agent was killed: restarting its agent, attempt 1 of 3");
    assert_eq!((model.found.as_ref().map(|found| found.start), recovery.fresh), (Some(2), false));
    model.advance(1);
    assert_eq!(model.state(), NodeLife::Healthy);
}

#[test]
fn restarts_back_off_and_are_limited() {
    let mut model = healthy();
    model.broken = true;
    model.kill();
    let mut waits = vec![0];
    let mut started = 2;
    for second in 1..100 {
        model.advance(1);
        let start = model.node.as_ref().and_then(Node::recovery).expect("kept").start;
        if start > started {
            (started, waits) = (start, [waits, vec![second]].concat());
        }
    }
    assert_eq!(waits, [0, 10, 30], "after none, 10 and another 20 seconds");
    assert_eq!((model.state(), model.found.as_ref()), (NodeLife::PermanentlyFailed, None));
    let node = model.node.as_ref().expect("it remains visible");
    assert!(node.is_over());
    let reason = node.recovery().expect("kept").reason;
    assert_eq!(reason, "its agent ended with 1, after being restarted 3 times: its pods are moved");

    // A deleted node is recreated.
    (model.node, model.broken) = (None, false);
    model.converge();
    model.advance(1);
    assert_eq!(model.state(), NodeLife::Healthy);
}

#[test]
fn restart_count_resets_after_ten_healthy_minutes() {
    for (rest, attempts) in [(599, 2), (600, 1)] {
        let mut model = healthy();
        model.kill();
        model.advance(1);
        model.advance(rest);
        model.kill();
        model.advance(10);
        assert_eq!(model.node.as_ref().and_then(Node::recovery).expect("kept").attempts, attempts);
    }
}

#[test]
fn silent_agent_is_restarted_unless_heartbeats_resume() {
    let mut model = healthy();
    model.stopped = true;
    model.advance(40);
    assert_eq!((model.lives.as_slice(), model.stopped), (&[NodeLife::Failed, NodeLife::Recovering][..], false));
    model.advance(1);
    assert_eq!(model.state(), NodeLife::Healthy);
    // The second restart is delayed, and the agent resumes by itself meanwhile.
    model.stopped = true;
    model.advance(40);
    assert_eq!(model.state(), NodeLife::Failed);
    model.stopped = false;
    model.advance(1);
    assert_eq!((model.state(), model.found.as_ref().map(|found| found.start)), (NodeLife::Healthy, Some(2)));
}

#[test]
fn agent_without_a_first_heartbeat_fails() {
    let mut model = Model::new();
    model.converge();
    model.stopped = true;
    model.advance(59);
    assert_eq!(model.state(), NodeLife::Initializing);
    model.advance(1);
    assert_eq!(model.lives, [NodeLife::Failed, NodeLife::Recovering]);
}

#[test]
fn startup_recreates_initializing_nodes_and_adopts_the_others() {
    let now = Time::from_secs(2_000_000);
    let begun = |model: &Model| {
        let node = begin("n", model.node.as_ref(), model.found.as_ref(), false, now);
        let recovery = node.recovery().expect("decided");
        assert_eq!((recovery.state, recovery.attempts), (NodeLife::Initializing, 0));
        next_step("n", Some(&node), model.found.as_ref(), (true, now))
    };
    let mut model = Model::new();
    assert_eq!(begun(&model), RecoveryStep::Provision(1));
    model.converge();
    assert_eq!(begun(&model), RecoveryStep::Provision(2), "it was initializing");
    model.advance(1);
    assert_eq!(begun(&model), RecoveryStep::Restart(2), "it may have pods");
    model.broken = true;
    model.kill();
    (0..3).for_each(|_| model.advance(40));
    assert_eq!(model.state(), NodeLife::PermanentlyFailed);
    assert_eq!(begun(&model), RecoveryStep::Provision(5), "another start is another try");
}

#[test]
fn surplus_nodes_are_removed_completely() {
    let model = healthy();
    let node = model.node.expect("there");
    let found = model.found.expect("there");
    let names = surplus([&node, &Node::default()].into_iter(), std::slice::from_ref(&found), &["m".into()]);
    assert_eq!(names, ["n"], "nodes without a provisioner are ignored");
    let unwanted = |node: Option<&Node>, found| next_step("n", node, found, (false, model.now));
    let RecoveryStep::Enter(mut retired) = unwanted(Some(&node), Some(&found)) else { panic!("its pods are to move") };
    assert_eq!(unwanted(Some(&retired), Some(&found)), RecoveryStep::Remove);
    let RecoveryStep::Report(gone) = unwanted(Some(&retired), None) else { panic!("others may take over") };
    retired.report(&gone);
    assert!(retired.is_over());
    assert_eq!(unwanted(Some(&retired), None), RecoveryStep::Rest);
    assert_eq!((unwanted(None, Some(&found)), unwanted(None, None)), (RecoveryStep::Remove, RecoveryStep::Rest));
}

/// An external event.
#[derive(Clone, Copy, Debug)]
enum Event {
    Killed,
    Stopped,
    GoesOn,
    Vanished,
    Deleted,
    Broken(bool),
    Time(u64),
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        Just(Event::Killed),
        Just(Event::Stopped),
        Just(Event::GoesOn),
        Just(Event::Vanished),
        Just(Event::Deleted),
        any::<bool>().prop_map(Event::Broken),
        (1..700_u64).prop_map(Event::Time),
    ]
}

proptest! {
    /// After any events, every pass converges, restarts are limited, and finally the node is
    /// healthy, or has failed permanently without remains.
    #[test]
    fn every_node_ends_healthy_or_cleaned_up(events in prop::collection::vec(event(), 0..40), broken: bool) {
        let mut model = Model::new();
        model.converge();
        for event in events {
            match event {
                Event::Killed => model.kill(),
                Event::Stopped => model.stopped = true,
                Event::GoesOn => model.stopped = false,
                Event::Vanished => model.found = None,
                Event::Deleted => model.node = None,
                Event::Broken(broken) => model.broken = broken,
                Event::Time(secs) => model.advance(secs),
            }
            model.converge();
            let recovery = model.node.as_ref().and_then(Node::recovery).expect("kept");
            prop_assert!(recovery.attempts <= RULES.restarts);
            let gave_up = recovery.state == NodeLife::PermanentlyFailed;
            prop_assert!(!gave_up || recovery.attempts == RULES.restarts, "all restarts were used");
        }
        model.broken = broken;
        if broken {
            model.kill();
        }
        (0..20).for_each(|_| model.advance(60));
        match model.state() {
            NodeLife::Healthy => prop_assert!(!broken && model.found.is_some_and(|found| found.ended.is_none())),
            NodeLife::PermanentlyFailed => prop_assert!(model.found.is_none() && model.node.is_some_and(|n| n.is_over())),
            other => prop_assert!(false, "it stays {other}"),
        }
    }
}
