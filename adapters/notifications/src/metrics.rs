//! The open findings as metrics. Their sentences are left out: they change often, and may quote logs.

use crate::monitor::Monitor;
use steersman_alerts::{labels, severity_label};
use steersman_diagnosis::Severity;
use steersman_domain::ports::{Family, Meter, Page, Value};

const COUNT: Family<'_> = Family::gauge("steersman_findings", "Number of open `steer why` findings.");
const EACH: Family<'_> = Family::gauge("steersman_finding", "1 for each open `steer why` finding.");
const AS_OF: Family<'_> =
    Family::gauge("steersman_findings_timestamp_seconds", "Timestamp of the cluster state that the findings describe.");
const FAILURES: Family<'_> =
    Family::counter("steersman_findings_webhook_failures", "Alert requests that a webhook did not accept.");

impl Meter for Monitor {
    fn read(&self, page: &mut dyn Page) {
        if !self.settings.borrow().webhooks.is_empty() {
            page.family(&FAILURES, &mut |series| series.put(&[], Value::Count(self.failed_deliveries.get())));
        }
        let known = self.known.lock();
        // Before the first diagnosis, a count of zero would claim that all is well.
        let Some(as_of) = known.as_of else { return };
        page.family(&AS_OF, &mut |series| series.put(&[], Value::Amount(as_of.secs() as f64)));
        page.family(&COUNT, &mut |series| {
            for severity in [Severity::Error, Severity::Warning] {
                let count = known.open.all().filter(|finding| finding.severity == severity).count();
                series.put(&[("severity", severity_label(severity))], Value::Count(count as u64));
            }
        });
        page.family(&EACH, &mut |series| {
            for finding in known.open.placed() {
                series.put(&labels(finding), Value::Count(1));
            }
        });
    }
}
