//! The traffic of routes, for monitors and autoscalers.

use crate::gateway::Gateway;
use crate::outcomes::ServiceCounts;
use crate::record::{Counters, ServiceName};
use crate::unmatched::Report;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use steersman_application::gateway::{METRICS, Source};
use steersman_application::traffic::{Outcome, Outcomes};
use steersman_domain::MetricReport;
use steersman_domain::ports::{Family, Meter, Page, Series, Value};

const REQUESTS: Family<'_> = Family::counter("steersman_gateway_requests", "Requests to a route, by status class.");
const BY_SERVICE: Family<'_> = Family::counter(
    "steersman_gateway_service_requests",
    "Requests to a route, by the Service that received them and whether the status was 5xx.",
);
const OUTCOMES: Family<'_> = Family::counter(
    "steersman_gateway_service_outcomes",
    "Requests to a route, by Service and by outcome: succeeded, client_error, regressed (a 4xx or a redirect loop for \
     a path that used to succeed), unanswered or server_error.",
);
const RECENT_OUTCOMES: Family<'_> = Family::gauge(
    "steersman_gateway_service_recent_outcomes",
    "Requests to a route in the last two to three minutes, by Service and outcome.",
);
const OUTAGE: Family<'_> = Family::counter(
    "steersman_gateway_service_outage_requests",
    "Regressed and unanswered requests to a route during a streak with no successes, by Service.",
);
const LAST_FAILURE: Family<'_> = Family::gauge(
    "steersman_gateway_service_last_failure",
    "Status code of the latest request for each failure outcome, by Service, with the start of its path.",
);
const RECENT: Family<'_> =
    Family::gauge("steersman_gateway_recent_requests", "Requests to a route in the last two to three minutes.");
const IN_FLIGHT: Family<'_> = Family::gauge("steersman_gateway_requests_in_flight", "In-flight requests to a route.");
const DURATION: Family<'_> = Family::histogram(
    "steersman_gateway_request_duration_seconds",
    "Time from receiving a request to finishing the response.",
);
const UNMATCHED: Family<'_> = Family::gauge(
    "steersman_gateway_unmatched_requests",
    "Consecutive requests that matched no rule, for a hostname with new or changed rules.",
);
const UNMATCHED_AGE: Family<'_> = Family::gauge(
    "steersman_gateway_unmatched_age_seconds",
    "Time since the first and the last of the consecutive requests that matched no rule.",
);
const CLASSES: [&str; 5] = ["1xx", "2xx", "3xx", "4xx", "5xx"];

impl Gateway {
    /// Samples the requests in flight of the routes that autoscalers read. Returns whether there are such routes.
    pub fn sample(&self) -> bool {
        let table = self.table.read();
        let mut has_some = false;
        for route in table.routes().values().filter(|route| route.entry.is_measured) {
            route.data.counters.unreported[1].fetch_add(route.data.counters.in_flight.load(Relaxed), Relaxed);
            has_some = true;
        }
        has_some
    }

    /// Returns the traffic of those routes since the last call, which was `window` and some `samples` ago.
    /// That time also ages the recent requests of all routes, and the sites notice their matched requests.
    pub fn take_reports(&self, window: Duration, samples: u32) -> Vec<MetricReport> {
        let mut reports = Vec::new();
        let table = self.table.read();
        self.sites.lock().sweep(table.routes(), Instant::now());
        for route in table.routes().values() {
            route.data.counters.history.lock().advance(window, route.data.counters.totals());
            route.data.counters.by_service.lock().values_mut().for_each(|traffic| traffic.age(window));
            let [requests, in_flight] =
                route.data.counters.unreported.each_ref().map(|sum| sum.swap(0, Relaxed) as f64);
            let Source { kind, namespace, name } = &route.entry.source;
            let values = [requests / window.as_secs_f64(), in_flight / f64::from(samples)];
            for (metric, value) in METRICS.into_iter().zip(values).filter(|_| route.entry.is_measured) {
                reports.push(MetricReport {
                    window,
                    ..MetricReport::object(namespace, (kind, name), metric, (value * 1e3) as i64)
                });
            }
        }
        reports
    }
}

fn labels_of(report: &Report) -> [(&str, &str); 5] {
    let Source { kind, namespace, name } = &report.route;
    [("kind", kind), ("namespace", namespace), ("name", name), ("listener", &report.listener), ("host", &report.host)]
        .map(|(label, value)| (label, value.as_str()))
}

fn write_unmatched(reports: &[Report], now: Instant, page: &mut dyn Page) {
    page.family(&UNMATCHED, &mut |series| {
        for report in reports {
            // The path comes from a client. It is that of the first request, so a site has one series at a time.
            let details = [("state", report.reason.label()), ("path", report.misses.path.as_str())];
            series.put(&[&labels_of(report)[..], &details].concat(), Value::Count(report.misses.requests));
        }
    });
    page.family(&UNMATCHED_AGE, &mut |series| {
        for report in reports {
            for (request, time) in [("first", report.misses.first), ("last", report.misses.last)] {
                let labels = [&labels_of(report)[..], &[("request", request)]].concat();
                series.put(&labels, Value::Count((now - time).as_secs()));
            }
        }
    });
}

/// The requests that a route has sent to one Service.
struct Flow<'a> {
    route: [(&'a str, &'a str); 3],
    to: ServiceName,
    counts: ServiceCounts,
}

impl Flow<'_> {
    fn put(&self, series: &mut dyn Series, details: &[(&str, &str)], value: u64) {
        let service = [("service_namespace", &*self.to.namespace), ("service", &*self.to.name)];
        series.put(&[&self.route[..], &service, details].concat(), Value::Count(value));
    }

    /// Writes a series for each outcome that has ever occurred.
    fn put_outcomes(&self, series: &mut dyn Series, outcomes: Outcomes) {
        for outcome in Outcome::ALL.into_iter().filter(|outcome| self.counts.total.of(*outcome) > 0) {
            self.put(series, &[("outcome", outcome.label())], outcomes.of(outcome));
        }
    }
}

fn write_flows(flows: &[Flow<'_>], page: &mut dyn Page) {
    page.family(&BY_SERVICE, &mut |series| {
        for flow in flows {
            let errors = flow.counts.total.of(Outcome::ServerError);
            flow.put(series, &[("code", "5xx")], errors);
            flow.put(series, &[("code", "other")], flow.counts.total.requests() - errors);
        }
    });
    page.family(&OUTCOMES, &mut |series| flows.iter().for_each(|it| it.put_outcomes(series, it.counts.total)));
    page.family(&RECENT_OUTCOMES, &mut |series| flows.iter().for_each(|it| it.put_outcomes(series, it.counts.recent)));
    page.family(&OUTAGE, &mut |series| {
        flows.iter().filter(|it| it.counts.outage > 0).for_each(|it| it.put(series, &[], it.counts.outage));
    });
    page.family(&LAST_FAILURE, &mut |series| {
        for flow in flows {
            for (outcome, example) in &flow.counts.examples {
                flow.put(series, &[("outcome", outcome.label()), ("path", &example.path)], example.status.into());
            }
        }
    });
}

impl Meter for Gateway {
    fn read(&self, page: &mut dyn Page) {
        let routes: Vec<_> = self.table.read().routes().values().cloned().collect();
        let none = Source::default();
        let all = routes
            .iter()
            .map(|route| (&route.entry.source, &route.data.counters))
            .chain([(&none, &self.recorder.unrouted)]);
        let is_used = |it: &Counters| it.by_class.iter().chain([&it.in_flight]).any(|count| count.load(Relaxed) > 0);
        let used = all.filter(|(_, counters)| is_used(counters));
        let used: Vec<_> = used
            .map(|(it, counters)| ([("kind", &*it.kind), ("namespace", &it.namespace), ("name", &it.name)], counters))
            .collect();
        page.family(&REQUESTS, &mut |series| {
            for ([kind, namespace, name], counters) in &used {
                let counts = CLASSES.into_iter().zip(counters.totals());
                for (class, count) in counts.filter(|(_, count)| *count > 0) {
                    series.put(&[*kind, *namespace, *name, ("code", class)], Value::Count(count));
                }
            }
        });
        let mut flows = Vec::new();
        for (route, counters) in &used {
            let by_service = counters.by_service.lock();
            flows.extend(by_service.iter().map(|(to, it)| Flow { route: *route, to: to.clone(), counts: it.counts() }));
        }
        write_flows(&flows, page);
        page.family(&RECENT, &mut |series| {
            // The requests without a route have no marks.
            for ([kind, namespace, name], counters) in used.iter().filter(|([(_, kind), ..], _)| !kind.is_empty()) {
                let totals = counters.totals();
                let recent = counters.history.lock().recent(totals);
                for class in (0..CLASSES.len()).filter(|class| totals[*class] > 0) {
                    series.put(&[*kind, *namespace, *name, ("code", CLASSES[class])], Value::Count(recent[class]));
                }
            }
        });
        page.family(&IN_FLIGHT, &mut |series| {
            used.iter().for_each(|(labels, it)| series.put(labels, Value::Count(it.in_flight.load(Relaxed))));
        });
        page.family(&DURATION, &mut |series| {
            used.iter().for_each(|(labels, it)| series.put(labels, Value::Spread(&it.duration.spread())));
        });
        let now = Instant::now();
        let reports = self.sites.lock().reports(now);
        write_unmatched(&reports, now, page);
    }
}
