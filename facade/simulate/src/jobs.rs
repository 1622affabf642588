//! Jobs of a trace, with their arrival times, requests and durations.

use super::csv::{self, Row};
use super::gpus::MILLI_PER_GPU;
use super::nodes::GPU_MODEL;
use super::runner::MAX_SIMULATED_TIME;
use anyhow::{Context as _, bail, ensure};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;
use steersman_application::scheduling::{GPU, GPU_MILLI};
use steersman_driver::node_agent::RUN_FOR;

/// The label on Jobs that `steer simulate` creates from a trace.
pub(crate) const TRACE: &str = "steersman.io/trace";

/// A job of a trace.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Job {
    /// Arrival time, relative to the first job of the trace.
    pub(crate) at: Duration,
    /// The Job object as a client would send it.
    pub(crate) object: Value,
}

/// Reads a table of jobs; see `docs/reference/simulate.md` for its columns.
///
/// # Errors
/// When a row is invalid; the error names the line.
pub(crate) fn read(path: &Path) -> anyhow::Result<Vec<Job>> {
    let text = csv::read_text(path)?;
    let (jobs, notes) = parse(&text).with_context(|| format!("in {}", path.display()))?;
    csv::print_notes(&notes);
    Ok(jobs)
}

fn parse(text: &str) -> anyhow::Result<(Vec<Job>, Vec<String>)> {
    let (mut jobs, notes) = csv::read(text, job)?;
    ensure!(!jobs.is_empty(), "no jobs found");
    let mut names = BTreeSet::new();
    for job in &jobs {
        let name = job.object["metadata"]["name"].as_str().unwrap_or_default();
        ensure!(names.insert(name), "duplicate job name {name:?}");
    }
    jobs.sort_by_key(|job| job.at);
    let first = jobs[0].at;
    jobs.iter_mut().for_each(|job| job.at -= first);
    if let Some(late) = jobs.last().filter(|job| job.at > MAX_SIMULATED_TIME) {
        let name = &late.object["metadata"]["name"];
        let years = MAX_SIMULATED_TIME.as_secs() / (365 * 24 * 3600);
        bail!("job {name} arrives more than {years} years after the first job: creation_time must be in seconds");
    }
    Ok((jobs, notes))
}

fn job(row: &Row<'_>) -> anyhow::Result<Job> {
    let name = row.text("name").context("every row needs a value in the `name` column")?;
    let seconds = |column: &str| row.number(column);
    let at = seconds("creation_time")?.unwrap_or(0.0);
    let started = seconds("scheduled_time")?.unwrap_or(at);
    let ended = seconds("deletion_time")?;
    let run_for = match (seconds("duration")?, ended) {
        (Some(duration), _) => Some(duration),
        (None, Some(ended)) => {
            ensure!(ended >= started, "job {name} is deleted at {ended}, before it starts at {started}");
            Some(ended - started)
        }
        (None, None) => None,
    };
    let mut requests = row.amounts()?;
    if let Some((resource, amount)) = gpus(row)? {
        requests.insert(resource.into(), amount.into());
    }
    // Resources that cannot be shared get limits equal to the requests.
    let limits: Map<String, Value> = requests
        .iter()
        .filter(|(name, _)| name.contains('/'))
        .map(|(name, amount)| (name.clone(), amount.clone()))
        .collect();
    let mut template = json!({
        "metadata": {"annotations": {}},
        "spec": {
            "restartPolicy": "Never",
            "containers": [{"name": "main", "image": "trace", "resources": {"requests": requests, "limits": limits}}],
        },
    });
    if let Some(run_for) = run_for {
        // Whole milliseconds, the precision of the duration format.
        template["metadata"]["annotations"][RUN_FOR] = format!("{}ms", csv::round_up(run_for * 1000.0)).into();
    }
    if let Some(models) = row.text("gpu_spec") {
        let models: Vec<&str> = models.split('|').collect();
        let wanted = json!([{"key": GPU_MODEL, "operator": "In", "values": models}]);
        let terms = json!({"nodeSelectorTerms": [{"matchExpressions": wanted}]});
        template["spec"]["affinity"] =
            json!({"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}});
    }
    if let Some(class) = row.text("priority_class") {
        template["spec"]["priorityClassName"] = class.into();
    }
    let object = json!({
        "apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": name, "labels": {TRACE: "true"}},
        // Jobs restart without a limit when a node fails, and completed ones are deleted.
        "spec": {"backoffLimit": i32::MAX, "ttlSecondsAfterFinished": 0, "template": template},
    });
    let at = Duration::try_from_secs_f64(at)
        .with_context(|| format!("the arrival time of job {name} is out of range: {at} s"))?;
    Ok(Job { at, object })
}

/// Returns the request for whole GPUs or for a fraction of one.
fn gpus(row: &Row<'_>) -> anyhow::Result<Option<(&'static str, u64)>> {
    let count = row.number("num_gpu")?.unwrap_or(0.0);
    let whole = u64::try_from(MILLI_PER_GPU).unwrap_or(u64::MAX);
    let fraction = row.number("gpu_milli")?.map(csv::round_up).filter(|milli| (1..whole).contains(milli));
    Ok(match fraction {
        _ if count == 0.0 => None,
        None => Some((GPU, csv::round_up(count))),
        Some(milli) => {
            ensure!(
                count <= 1.0,
                "the job requests {milli}/{whole} of each of {count} GPUs, but a fraction of a GPU requires num_gpu \
                 to be 1"
            );
            Some((GPU_MILLI, milli))
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_become_jobs_in_arrival_order() {
        let text = "name,creation_time,deletion_time,scheduled_time,cpu_milli,memory_mib,num_gpu,gpu_milli,gpu_spec,qos\n\
                    late,110,130.5,120,500,64,1,460,P100|T4,LS\nearly,100,,,12000,16384,0,0,,LS\n";
        let (jobs, notes) = parse(text).expect("well-formed");
        assert_eq!(notes, ["note: unused columns: qos"]);
        let names: Vec<_> = jobs.iter().map(|job| job.object["metadata"]["name"].as_str().expect("named")).collect();
        assert_eq!(names, ["early", "late"]);
        assert_eq!((jobs[0].at, jobs[1].at), (Duration::ZERO, Duration::from_secs(10)));
        let template = &jobs[1].object["spec"]["template"];
        assert_eq!(template["metadata"]["annotations"][RUN_FOR], "10500ms");
        assert_eq!(
            template["spec"]["containers"][0]["resources"]["requests"],
            json!({"cpu": "500m", "memory": "64Mi", "steersman.io/gpu-milli": 460})
        );
        assert!(template["spec"]["affinity"].to_string().contains("[\"P100\",\"T4\"]"));
        assert_eq!(jobs[0].object["spec"]["template"]["metadata"]["annotations"], json!({}), "it runs to the end");
    }

    #[test]
    fn invalid_rows_are_rejected_with_their_line() {
        for (text, expected) in [
            ("name\n", "no jobs found"),
            ("id\na\n", "line 2: every row needs a value in the `name` column"),
            ("name,cpu_milli\na,1\nb,much\n", "line 3: cpu_milli is \"much\": expected a non-negative number"),
            ("name,cpu_milli\na,-1\n", "expected a non-negative number"),
            ("name,creation_time,deletion_time\na,5,3\n", "deleted at 3, before it starts at 5"),
            ("name,creation_time\na,0\nb,999999999999\n", "\"b\" arrives more than 10 years after the first job"),
            ("name\na\na\n", "duplicate job name \"a\""),
            ("name,num_gpu,gpu_milli\na,2,500\n", "line 2: the job requests 500/1000 of each of 2 GPUs"),
            ("name,cpu_milli\na\n", "line 2: the row has 1 cells"),
        ] {
            let error = format!("{:#}", parse(text).expect_err(expected));
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
