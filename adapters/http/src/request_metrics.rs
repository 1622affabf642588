//! Request metrics of the API: counts, latencies, and requests in flight. Each request maps to an
//! index in a fixed-size table. Clients therefore cannot create labels, and counting takes no lock.

use http::{Method, StatusCode};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use steersman_apiserver::address::Address;
use steersman_apiserver::resource::Origin;
use steersman_domain::meter::{Counter, Gauge, Histogram, HistogramSnapshot};
use steersman_domain::ports::{Family, Meter, Page, Value};
use steersman_kubernetes::schema::KINDS;

const REQUESTS: Family<'_> =
    Family::counter("apiserver_request", "Number of API requests by resource, verb and status code.");
const DURATION: Family<'_> = Family::histogram(
    "apiserver_request_duration_seconds",
    "Time until the response starts. Excludes time spent streaming watches and logs.",
);
const IN_FLIGHT: Family<'_> =
    Family::gauge("apiserver_current_inflight_requests", "Requests in flight, by whether they are mutating.");
const WATCHES: Family<'_> = Family::gauge("apiserver_longrunning_requests", "Number of open watches.");
const EVENTS: Family<'_> = Family::counter("apiserver_watch_events", "Number of events sent to watches.");

/// Verbs as in Kubernetes' metrics.
const VERBS: [&str; 9] = ["GET", "LIST", "WATCH", "POST", "PUT", "PATCH", "DELETE", "DELETECOLLECTION", "OTHER"];
const SCOPES: [&str; 4] = ["resource", "namespace", "cluster", ""];
/// Status codes with their own label. All others count as `other`.
const CODES: [u16; 23] =
    [101, 200, 201, 400, 401, 403, 404, 405, 406, 408, 409, 410, 412, 413, 415, 422, 429, 500, 501, 502, 503, 504, 507];

/// Counter slots for endpoints, the last for requests without a label of their own.
pub(crate) const MAX_ENDPOINTS: usize = 64;
/// Counter slots for subresources: the first for the object itself, the last for
/// subresources without a label of their own.
pub(crate) const MAX_SUBRESOURCES: usize = 24;

/// Group, version, resource and subresource of an endpoint.
pub(crate) type EndpointLabel = [&'static str; 4];

/// Label of endpoints and paths that are not counted on their own.
pub(crate) const OTHER: EndpointLabel = ["", "", "", "other"];

/// Label of a subresource, with the index of its counters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SubresourceLabel {
    pub(crate) counter: usize,
    pub(crate) name: &'static str,
}

impl SubresourceLabel {
    /// The object itself.
    pub(crate) const NONE: SubresourceLabel = SubresourceLabel { counter: 0, name: "" };
    /// All subresources that are not counted on their own.
    pub(crate) const OTHER: SubresourceLabel = SubresourceLabel { counter: MAX_SUBRESOURCES - 1, name: "other" };
}

/// Labels of a request, as an index in the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RequestLabels {
    row: usize,
    verb: usize,
    scope: usize,
    subresource: SubresourceLabel,
    /// Group, version, and plural.
    names: [&'static str; 3],
}

/// Rows of resources: one for each built-in one, and the last for all custom resources.
const RESOURCE_ROWS: usize = KINDS.len() + 1;

impl RequestLabels {
    /// Returns the labels of a request for an object or a collection.
    pub(crate) fn object(address: &Address, method: &Method, watch: bool, subresource: SubresourceLabel) -> Self {
        let named = address.name.is_some();
        let scope = match (named || method == Method::POST, &address.namespace) {
            (true, _) => 0,
            (false, Some(_)) => 1,
            (false, None) => 2,
        };
        let (row, names) = match address.wire.origin {
            Origin::Builtin(row) => (row, [KINDS[row].group, KINDS[row].version, KINDS[row].plural]),
            Origin::Custom(..) => (RESOURCE_ROWS - 1, ["", "", "customresources"]),
        };
        RequestLabels { row, verb: verb(method, named, watch), scope, subresource, names }
    }

    /// Returns the labels of a request for an endpoint, whose counters have the index `counter`.
    pub(crate) fn endpoint(counter: usize, label: EndpointLabel, method: &Method) -> Self {
        let [group, version, resource, name] = label;
        let counter = if label == OTHER { MAX_ENDPOINTS - 1 } else { counter };
        RequestLabels {
            row: RESOURCE_ROWS + counter,
            verb: verb(method, true, false),
            scope: SCOPES.len() - 1,
            subresource: SubresourceLabel { counter: 0, name },
            names: [group, version, resource],
        }
    }

    /// Returns whether the request may change something.
    fn mutates(self) -> bool {
        !matches!(VERBS[self.verb], "GET" | "LIST" | "WATCH")
    }
}

fn verb(method: &Method, named: bool, watch: bool) -> usize {
    match (method, named) {
        (&Method::GET | &Method::HEAD, _) if watch => 2,
        (&Method::GET | &Method::HEAD, true) => 0,
        (&Method::GET | &Method::HEAD, false) => 1,
        (&Method::POST, _) => 3,
        (&Method::PUT, _) => 4,
        (&Method::PATCH, _) => 5,
        (&Method::DELETE, true) => 6,
        (&Method::DELETE, false) => 7,
        _ => 8,
    }
}

/// Counters of one index.
struct Cell {
    subresource: &'static str,
    latency: Histogram,
    /// Indexed as [`CODES`], with one more for all other codes.
    codes: [Counter; CODES.len() + 1],
    /// Open watches.
    open: Gauge,
    events: Counter,
}

impl Cell {
    fn new(subresource: &'static str) -> Self {
        Cell {
            subresource,
            latency: Histogram::default(),
            codes: Default::default(),
            open: Gauge::default(),
            events: Counter::default(),
        }
    }
}

const COLUMNS: usize = VERBS.len() * SCOPES.len() * MAX_SUBRESOURCES;

/// Cells of one resource, allocated on first use.
struct Row {
    names: [&'static str; 3],
    cells: Box<[OnceLock<Box<Cell>>]>,
}

/// Request counters of one service.
pub(crate) struct Requests {
    rows: Box<[OnceLock<Row>]>,
    read_only: Gauge,
    mutating: Gauge,
}

impl Default for Requests {
    fn default() -> Self {
        let rows = RESOURCE_ROWS + MAX_ENDPOINTS;
        let rows = std::iter::repeat_with(OnceLock::new).take(rows).collect();
        Requests { rows, read_only: Gauge::default(), mutating: Gauge::default() }
    }
}

/// Guard that counts a request as in flight.
pub(crate) struct InFlightGuard<'a>(&'a Gauge);

impl Drop for InFlightGuard<'_> {
    fn drop(&mut self) {
        self.0.dec();
    }
}

/// Guard that counts a watch as open until it is dropped.
pub(crate) struct OpenWatch {
    requests: Arc<Requests>,
    labels: RequestLabels,
}

impl OpenWatch {
    /// Counts events sent to the watch.
    pub(crate) fn record_events(&self, events: u64) {
        self.requests.cell(self.labels).events.add(events);
    }
}

impl Drop for OpenWatch {
    fn drop(&mut self) {
        self.requests.cell(self.labels).open.dec();
    }
}

impl Requests {
    fn cell(&self, labels: RequestLabels) -> &Cell {
        let row = self.rows[labels.row].get_or_init(|| Row {
            names: labels.names,
            cells: std::iter::repeat_with(OnceLock::new).take(COLUMNS).collect(),
        });
        row.cells[(labels.verb * SCOPES.len() + labels.scope) * MAX_SUBRESOURCES + labels.subresource.counter]
            .get_or_init(|| Box::new(Cell::new(labels.subresource.name)))
    }

    /// Counts the start of a request.
    pub(crate) fn start_request(&self, labels: RequestLabels) -> InFlightGuard<'_> {
        let gauge = if labels.mutates() { &self.mutating } else { &self.read_only };
        gauge.inc();
        InFlightGuard(gauge)
    }

    /// Counts a response when its headers are sent.
    pub(crate) fn record_response(&self, labels: RequestLabels, code: StatusCode, latency: Duration) {
        let cell = self.cell(labels);
        cell.latency.took(latency);
        let index = CODES.binary_search(&code.as_u16()).unwrap_or(CODES.len());
        cell.codes[index].inc();
    }

    /// Counts the start of a watch.
    pub(crate) fn start_watch(self: &Arc<Self>, address: &Address) -> OpenWatch {
        let labels = RequestLabels::object(address, &Method::GET, true, SubresourceLabel::NONE);
        self.cell(labels).open.inc();
        OpenWatch { requests: Arc::clone(self), labels }
    }

    /// Returns all cells that have been used, with their labels.
    fn cells(&self) -> impl Iterator<Item = ([(&'static str, &'static str); 6], &Cell)> {
        let rows = self.rows.iter().filter_map(OnceLock::get);
        rows.flat_map(|row| {
            let cells = row.cells.iter().enumerate().filter_map(|(column, cell)| Some((column, cell.get()?)));
            cells.map(|(column, cell)| {
                let [group, version, resource] = row.names;
                let labels = [
                    ("verb", VERBS[column / MAX_SUBRESOURCES / SCOPES.len()]),
                    ("group", group),
                    ("version", version),
                    ("resource", resource),
                    ("subresource", cell.subresource),
                    ("scope", SCOPES[column / MAX_SUBRESOURCES % SCOPES.len()]),
                ];
                (labels, &**cell)
            })
        })
    }
}

impl Meter for Requests {
    fn read(&self, page: &mut dyn Page) {
        page.family(&REQUESTS, &mut |series| {
            for (labels, cell) in self.cells() {
                for (index, count) in cell.codes.iter().enumerate().filter(|(_, count)| count.get() > 0) {
                    let code = CODES.get(index).map_or_else(|| "other".to_owned(), ToString::to_string);
                    let labels = [&labels[..], &[("code", &*code)]].concat();
                    series.put(&labels, Value::Count(count.get()));
                }
            }
        });
        page.family(&DURATION, &mut |series| {
            for (labels, cell) in self.cells() {
                let snapshot: HistogramSnapshot = cell.latency.spread();
                if snapshot.count() > 0 {
                    series.put(&labels, Value::Spread(&snapshot));
                }
            }
        });
        page.family(&IN_FLIGHT, &mut |series| {
            for (kind, gauge) in [("readOnly", &self.read_only), ("mutating", &self.mutating)] {
                series.put(&[("request_kind", kind)], Value::Count(gauge.get()));
            }
        });
        let watches = || self.cells().filter(|(labels, _)| labels[0].1 == "WATCH");
        page.family(&WATCHES, &mut |series| {
            watches().for_each(|(labels, cell)| series.put(&labels, Value::Count(cell.open.get())));
        });
        page.family(&EVENTS, &mut |series| {
            watches().for_each(|(labels, cell)| series.put(&labels[1..4], Value::Count(cell.events.get())));
        });
    }
}

#[cfg(test)]
mod tests;
