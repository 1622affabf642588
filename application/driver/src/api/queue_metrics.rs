//! The metrics of job queues. They come from the JobQueue objects, so every server reports the same values without
//! counting the jobs again.

use super::{Api, PageQuery};
use steersman_application::client::{ApiError, Selection};
use steersman_application::jobs::queue_object::{JOB_QUEUE, QueueStatus};
use steersman_domain::ports::{Family, Meter, Page, Value};
use steersman_domain::{Key, Time};

const JOBS: Family<'_> = Family::gauge("steersman_job_queue_jobs", "Number of jobs in a queue by state.");
const OLDEST_AGE: Family<'_> = Family::gauge(
    "steersman_job_queue_oldest_age_seconds",
    "Seconds for which a queue's oldest due job has been waiting, or 0 if none is.",
);
const CONCURRENCY: Family<'_> = Family::gauge("steersman_job_queue_concurrency", "Concurrency limit of a queue.");
const PAUSED: Family<'_> = Family::gauge("steersman_job_queue_paused", "1 if a queue is paused.");

struct QueueMetrics {
    queues: Vec<(Key, QueueStatus)>,
    now: Time,
}

impl Api {
    /// Lists the job queues, for their metrics.
    #[doc(hidden)]
    pub async fn queue_metrics(&self) -> Result<Box<dyn Meter>, ApiError> {
        let query = PageQuery { cached: true, ..PageQuery::default() };
        let page = self.list_page(&Selection { scope: JOB_QUEUE.scope(), ..Selection::default() }, &query).await?;
        let queues = page.items.iter().map(|stored| (stored.key.clone(), QueueStatus::of(&stored.object))).collect();
        Ok(Box::new(QueueMetrics { queues, now: self.now() }))
    }
}

impl Meter for QueueMetrics {
    fn read(&self, page: &mut dyn Page) {
        if self.queues.is_empty() {
            return;
        }
        page.family(&JOBS, &mut |series| {
            for (key, status) in &self.queues {
                let states = [
                    ("waiting", status.waiting),
                    ("delayed", status.delayed),
                    ("running", status.running),
                    ("failed", status.failed),
                    ("rejected", status.rejected),
                ];
                for (state, count) in states {
                    let labels = [("namespace", &*key.namespace), ("queue", &*key.name), ("state", state)];
                    series.put(&labels, Value::Count(count));
                }
            }
        });
        let mut gauge = |family: &Family<'_>, value: &dyn Fn(&QueueStatus) -> u64| {
            page.family(family, &mut |series| {
                for (key, status) in &self.queues {
                    series.put(&[("namespace", &*key.namespace), ("queue", &*key.name)], Value::Count(value(status)));
                }
            });
        };
        gauge(&OLDEST_AGE, &|status| status.waiting_since.map_or(0, |since| self.now.since(since).as_secs()));
        gauge(&CONCURRENCY, &|status| status.concurrency.into());
        gauge(&PAUSED, &|status| status.paused.into());
    }
}
