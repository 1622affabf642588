use super::super::tests::{RealClock, TokioSpawner};
use super::super::{Address, Switchboard};
use super::connection::serve;
use super::run::{Owner, Run};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::{Duration, Instant};
use steersman_domain::ports::{MessageError, Recipient};
use steersman_domain::testing::SeededEntropy;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::net::UnixStream;
use tokio::net::unix::{OwnedReadHalf, OwnedWriteHalf};

const TIMEOUT: Duration = Duration::from_secs(20);

struct Worker(Lines<BufReader<OwnedReadHalf>>, OwnedWriteHalf);

impl Worker {
    fn connect(run: &Arc<Run>) -> Self {
        let (near, far) = UnixStream::pair().expect("a pair");
        tokio::spawn(serve(far, run.clone()));
        let (read, write) = near.into_split();
        Worker(BufReader::new(read).lines(), write)
    }

    async fn write(&mut self, line: Value) {
        self.1.write_all(format!("{line}\n").as_bytes()).await.expect("written");
    }

    async fn read(&mut self) -> Value {
        let line = tokio::time::timeout(TIMEOUT, self.0.next_line()).await.expect("in time").expect("readable");
        serde_json::from_str(&line.expect("a line")).expect("JSON")
    }

    async fn take(&mut self) -> Value {
        self.write(json!({"take": 1})).await;
        self.read().await
    }
}

/// Returns a pod with a mailbox of this size, and its address.
fn pod(board: &Switchboard, name: &str, capacity: usize) -> (Arc<Run>, Address) {
    let slot = board.slot("d", name);
    slot.add_sandbox();
    let owner = Owner {
        pod: name.into(),
        namespace: "d".into(),
        name: name.into(),
        slot,
        switchboard: board.clone(),
        remote: None,
        open_names: None,
    };
    (Run::begin(owner, 0, capacity), board.address(&Recipient::pod("d", name)).within(TIMEOUT))
}

fn board() -> Switchboard {
    Switchboard::new(Arc::new(RealClock(Instant::now())), Arc::new(SeededEntropy::new(1)), Arc::new(TokioSpawner))
}

#[tokio::test]
async fn a_worker_takes_messages_and_answers() {
    let (run, address) = pod(&board(), "a", 4);
    let mut worker = Worker::connect(&run);
    address.send("plain").await.expect("sent");
    assert_eq!(worker.take().await, json!({"value": "plain"}));
    let requests = tokio::spawn({
        let address = address.clone();
        async move { (address.ask::<Value>(2).await, address.ask::<Value>(3).await) }
    });
    let request = worker.take().await;
    assert_eq!(request["value"], 2);
    worker.write(json!({"answer": {"twice": 4}, "to": request["id"]})).await;
    let request = worker.take().await;
    worker.write(json!({"error": "too odd", "to": request["id"]})).await;
    let responses = requests.await.expect("no panic");
    assert_eq!(responses, (Ok(json!({"twice": 4})), Err(MessageError::Refused("too odd".into()))));
    worker.write(json!("nonsense")).await;
    assert_eq!(worker.read().await["reason"], "BadLine");
}

#[tokio::test]
async fn sending_to_a_full_mailbox_waits_and_then_fails() {
    let (run, address) = pod(&board(), "a", 1);
    address.send(1).await.expect("has capacity");
    let full = address.clone().within(Duration::from_millis(20)).send(2).await;
    assert!(matches!(full, Err(MessageError::Full { .. })), "{full:?}");
    let waiting = tokio::spawn(async move { address.send(3).await });
    let mut worker = Worker::connect(&run);
    assert_eq!((worker.take().await, worker.take().await), (json!({"value": 1}), json!({"value": 3})));
    assert_eq!(waiting.await.expect("no panic"), Ok(()));
}

#[tokio::test]
async fn a_disconnect_fails_taken_requests_and_keeps_queued_ones() {
    let (run, address) = pod(&board(), "a", 4);
    let mut worker = Worker::connect(&run);
    let ask = |value: i32| {
        let address = address.clone();
        tokio::spawn(async move { address.ask::<Value>(value).await })
    };
    let held = ask(1);
    assert_eq!(worker.take().await["value"], 1);
    drop(worker);
    assert_eq!(held.await.expect("no panic"), Err(MessageError::Unanswered));
    let left = ask(2);
    let mut next = Worker::connect(&run);
    let request = next.take().await;
    next.write(json!({"answer": null, "to": request["id"]})).await;
    assert_eq!(left.await.expect("no panic"), Ok(Value::Null));
    let untaken = ask(3);
    while address.is_ready() && run.waiting() == 0 {
        tokio::task::yield_now().await;
    }
    run.end();
    assert_eq!(untaken.await.expect("no panic"), Err(MessageError::Ended));
    let late = address.send(4).await;
    assert!(matches!(late, Err(MessageError::NotReady(_))), "{late:?}");
}

#[tokio::test]
async fn workers_call_each_other_and_receive_stop() {
    let board = board();
    let (a, to_a) = pod(&board, "a", 4);
    let (b, _) = pod(&board, "b", 4);
    let mut one = Worker::connect(&a);
    let mut two = Worker::connect(&b);
    one.write(json!({"ask": "b", "value": "there?", "id": "x"})).await;
    let request = two.take().await;
    two.write(json!({"answer": "here", "to": request["id"]})).await;
    assert_eq!(one.read().await, json!({"answer": "here", "to": "x"}));
    one.write(json!({"send": "pod/nobody", "id": 1})).await;
    let refused = one.read().await;
    assert_eq!((&refused["reason"], &refused["to"]), (&json!("NotFound"), &json!(1)));
    assert!(refused["error"].as_str().is_some_and(|text| text.contains("nobody")), "{refused}");
    one.write(json!({"ask": "a", "id": 2})).await;
    assert_eq!(one.read().await["reason"], "ToItself");
    to_a.send("last").await.expect("sent");
    a.close();
    assert_eq!((one.take().await, one.take().await), (json!({"value": "last"}), json!({"stop": true})));
}
