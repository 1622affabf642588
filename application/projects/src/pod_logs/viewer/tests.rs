use super::*;
use crate::hiding::KnownSecrets;
use crate::testing::{stub_client, test_response};
use serde_json::json;
use steersman_domain::pod_logs::{LogOrigin, LogPage, RunList};

/// The lines of two pods, each with its second. Three of them were written at the same time.
const LOGS: [(&str, &[(i64, &str)]); 2] = [
    ("a", &[(1, "first NEEDLE"), (3, "a1"), (3, "a2"), (3, "a3"), (5, "login with hunter22")]),
    ("b", &[(2, "\x1b[31mb\x1b[0m1"), (4, "second needle")]),
];

fn second(number: i64) -> MicroTime {
    MicroTime(Time::from_secs(number))
}

/// Returns a server that ignores the limits of a page, which only save work.
fn server() -> ApiClient {
    stub_client(|_, target| {
        if let Some((_, lines)) = LOGS.iter().find(|(pod, _)| target.contains(&format!("/logs/{pod}?"))) {
            let text = String::from_iter(lines.iter().map(|(time, text)| format!("{} {text}\n", second(*time))));
            return test_response(200, &json!(LogPage { text: text.into(), ..LogPage::default() }).to_string());
        }
        let run = |pod: &str| LogRun {
            id: RunId { uid: pod.into(), container: "app".into(), attempt: 0 },
            origin: LogOrigin { pod: pod.into(), owners: vec!["Deployment/web".into()], ..LogOrigin::default() },
            last: second(9),
            bytes: 1,
            ..LogRun::default()
        };
        test_response(200, &json!(RunList { runs: vec![run("a"), run("b")], ..RunList::default() }).to_string())
    })
}

async fn tail(query: LogQuery, count: usize, skip: usize) -> (Vec<String>, bool) {
    let mut known = KnownSecrets::default();
    known.add_object(json!({"kind": "ConfigMap", "data": {"PASSWORD": "hunter22"}}));
    let api = server();
    let query = LogQuery { namespace: "shop".into(), owners: vec!["Deployment/web".into()], ..query };
    let mut viewer = LogViewer::open(&api, &query, Arc::new(known.filter())).await.expect("listed");
    let tail = viewer.tail(count, skip).await.expect("read");
    (tail.lines.into_iter().map(|line| line.text).collect(), tail.has_earlier)
}

#[tokio::test]
async fn paging_back_misses_no_line_even_if_times_are_equal() {
    let (last, has_earlier) = tail(LogQuery::default(), 3, 0).await;
    assert_eq!(last, ["a3", "second needle", "login with ***"]);
    assert!(has_earlier);
    let until = |time| LogQuery { until: Some(second(time)), ..LogQuery::default() };
    assert_eq!(tail(until(3), 3, 1).await.0, ["\x1b[31mb\x1b[0m1", "a1", "a2"]);
    assert_eq!(tail(until(2), 3, 1).await, (vec!["first NEEDLE".to_owned()], false));
}

#[tokio::test]
async fn a_search_covers_all_runs_but_no_masked_value() {
    let search = |text: &str| LogQuery { search: text.into(), ..LogQuery::default() };
    assert_eq!(tail(search("Needle"), 2, 0).await.0, ["first NEEDLE", "second needle"]);
    assert_eq!(tail(search("hunter2"), 2, 0).await.0, [""; 0]);
    assert_eq!(tail(search("b1"), 2, 0).await.0.len(), 1, "colour codes are ignored");
    let run = Some(RunId { uid: "b".into(), container: "app".into(), attempt: 0 });
    assert_eq!(tail(LogQuery { run, ..search("needle") }, 2, 0).await.0, ["second needle"]);
}
