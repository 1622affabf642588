//! The report as an SVG image: requests over time, pending pods, and the load of each node, or a
//! comparison of profiles.

use super::compare::Compared;
use super::report::{Point, Report};
use super::runner::SimulationResult;
use super::stats::NodeLoad;
use super::table::span;
use std::fmt::Write as _;
use std::time::Duration;

const WIDTH: f64 = 960.0;
const LEFT: f64 = 90.0;
const RIGHT: f64 = 20.0;
const PLOT: f64 = WIDTH - LEFT - RIGHT;
/// Height of the two charts above the nodes, and of the space between them.
const CHART: f64 = 120.0;
const GAP: f64 = 44.0;
const TOP: f64 = 56.0;
/// Maximum lanes; with more nodes, each lane shows the average of several.
const MAX_LANES: usize = 40;
const LANE: f64 = 16.0;
/// Maximum horizontal steps, more than there are pixels.
const STEPS: u32 = 480;

const BLUE: &str = "#2a6fbb";
const ORANGE: &str = "#d9822b";
const GREY: &str = "#8a8f98";
const GREEN: &str = "#2e8b57";
const RED: &str = "#c8372d";

/// Returns the complete SVG document.
pub(crate) fn render(report: &Report, result: &SimulationResult) -> String {
    let counts = result.stats.counts();
    let nodes: Vec<(&str, &NodeLoad)> = counts.nodes.iter().map(|(name, load)| (name.as_str(), load)).collect();
    let lanes = nodes.len().clamp(1, MAX_LANES);
    let lanes_top = TOP + 2.0 * (CHART + GAP);
    #[expect(clippy::cast_precision_loss, reason = "40 at most")]
    let height = lanes_top + LANE * lanes as f64 + 36.0;
    let mut svg = begin(height);
    let time = TimeAxis { start: result.start, seconds: report.simulated_seconds.max(0.001) };
    let title = format!(
        "{} nodes, {} pods, {}; seed {}",
        nodes.len(),
        report.pods.created,
        span(report.simulated_seconds),
        report.seed
    );
    text(&mut svg, LEFT, 24.0, "start", "#1b1f24", &format!("What if: {title}"));
    time.axis(&mut svg, height - 14.0, TOP, height - 30.0);
    shares(&mut svg, report, &time);
    pods(&mut svg, report, &time);
    lanes_of(&mut svg, &nodes, lanes, lanes_top, &time);
    svg.push_str("</svg>\n");
    svg
}

/// Returns a document with a chart for each measure, and in it a line for each profile.
#[expect(clippy::cast_precision_loss, reason = "a picture")]
pub(crate) fn render_comparison(all: &[Compared]) -> String {
    type Measure = fn(&Point) -> f64;
    let measures: [(&str, Measure); 4] = [
        ("GPUs requested, %", |point| point.gpu * 100.0),
        ("cpu requested, %", |point| point.cpu * 100.0),
        ("memory requested, %", |point| point.memory * 100.0),
        ("pending pods", |point| point.waiting as f64),
    ];
    let highest = |of: Measure| all.iter().flat_map(|it| &it.report.timeline).map(of).fold(0.0, f64::max);
    let measures: Vec<_> = measures.iter().filter(|(_, of)| highest(*of) > 0.0).collect();
    let height = TOP + (CHART + GAP) * measures.len() as f64;
    let mut svg = begin(height);
    let seconds = all.iter().map(|it| it.report.simulated_seconds).fold(0.001, f64::max);
    let time = TimeAxis { start: Duration::ZERO, seconds };
    time.axis(&mut svg, height - 14.0, TOP, height - GAP);
    let coloured = || all.iter().zip([BLUE, ORANGE, GREEN, RED].into_iter().cycle());
    legend(&mut svg, 24.0, &coloured().map(|(it, colour)| (it.profile.as_str(), colour)).collect::<Vec<_>>());
    for (at, (title, of)) in measures.into_iter().enumerate() {
        let top = TOP + (CHART + GAP) * at as f64;
        let max = highest(*of).ceil();
        let y = |value: f64| top + CHART * (1.0 - value / max);
        text(&mut svg, LEFT, top - 8.0, "start", "#1b1f24", title);
        for value in [0.0, max] {
            line(&mut svg, LEFT, y(value), LEFT + PLOT, y(value), "#d5d8dd");
            text(&mut svg, LEFT - 8.0, y(value) + 4.0, "end", GREY, &value.to_string());
        }
        for (it, colour) in coloured() {
            steps(
                &mut svg,
                it.report.timeline.iter().map(|point| (time.x(point.at), y(of(point)))),
                colour,
                false,
                0.0,
            );
        }
    }
    svg + "</svg>\n"
}

/// Returns the start of a document.
fn begin(height: f64) -> String {
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {WIDTH} {height}\" width=\"{WIDTH}\" height=\"{height}\" \
         font-family=\"system-ui, sans-serif\" font-size=\"12\">\n<rect width=\"100%\" height=\"100%\" fill=\"#ffffff\"/>\n"
    )
}

/// The time axis.
struct TimeAxis {
    start: Duration,
    seconds: f64,
}

impl TimeAxis {
    fn x(&self, at: f64) -> f64 {
        LEFT + PLOT * (at / self.seconds).clamp(0.0, 1.0)
    }

    fn since(&self, at: Duration) -> f64 {
        at.saturating_sub(self.start).as_secs_f64()
    }

    /// Draws four to ten ticks at round times.
    fn axis(&self, svg: &mut String, y: f64, top: f64, bottom: f64) {
        const ROUND: [f64; 14] = [
            1.0,
            5.0,
            10.0,
            30.0,
            60.0,
            300.0,
            600.0,
            1800.0,
            3600.0,
            10_800.0,
            21_600.0,
            86_400.0,
            604_800.0,
            2_592_000.0,
        ];
        let step = ROUND.into_iter().find(|step| self.seconds / step <= 10.0).unwrap_or(31_536_000.0);
        let mut at = 0.0;
        while at <= self.seconds {
            let x = self.x(at);
            line(svg, x, top, x, bottom, "#e4e6ea");
            text(svg, x, y, "middle", GREY, &span(at));
            at += step;
        }
    }
}

fn text(svg: &mut String, x: f64, y: f64, anchor: &str, colour: &str, words: &str) {
    let words = words.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    let _ = writeln!(svg, "<text x=\"{x:.1}\" y=\"{y:.1}\" text-anchor=\"{anchor}\" fill=\"{colour}\">{words}</text>");
}

fn line(svg: &mut String, x1: f64, y1: f64, x2: f64, y2: f64, colour: &str) {
    let _ = writeln!(
        svg,
        "<line x1=\"{x1:.1}\" y1=\"{y1:.1}\" x2=\"{x2:.1}\" y2=\"{y2:.1}\" stroke=\"{colour}\" stroke-width=\"1\"/>"
    );
}

fn area(svg: &mut String, x: f64, y: f64, width: f64, height: f64, colour: &str, opacity: f64) {
    let _ = writeln!(
        svg,
        "<rect x=\"{x:.1}\" y=\"{y:.1}\" width=\"{width:.1}\" height=\"{height:.1}\" fill=\"{colour}\" fill-opacity=\"{opacity:.3}\"/>"
    );
}

/// Draws a step chart through the points, extended to the end of the plot.
fn steps(svg: &mut String, points: impl Iterator<Item = (f64, f64)>, colour: &str, fill: bool, base: f64) {
    let mut path = String::new();
    let mut last: Option<(f64, f64)> = None;
    let mut first = LEFT;
    for (x, y) in points {
        match last {
            None => {
                first = x;
                let _ = write!(path, "M{x:.1} {y:.1}");
            }
            // Changes below a pixel are not drawn.
            Some((_, before)) if (y - before).abs() < 0.05 => continue,
            Some(_) => {
                let _ = write!(path, "H{x:.1}V{y:.1}");
            }
        }
        last = Some((x, y));
    }
    if last.is_none() {
        return;
    }
    let end = LEFT + PLOT;
    let _ = write!(path, "H{end:.1}");
    if fill {
        let _ = writeln!(
            svg,
            "<path d=\"{path}V{base:.1}H{first:.1}Z\" fill=\"{colour}\" fill-opacity=\"0.35\" stroke=\"none\"/>"
        );
    } else {
        let _ = writeln!(svg, "<path d=\"{path}\" fill=\"none\" stroke=\"{colour}\" stroke-width=\"1.5\"/>");
    }
}

/// Draws a legend: labels in their colours, side by side.
fn legend(svg: &mut String, y: f64, words: &[(&str, &str)]) {
    let mut x = LEFT;
    for (word, colour) in words {
        text(svg, x, y, "start", colour, word);
        #[expect(clippy::cast_precision_loss, reason = "a few words")]
        let width = word.chars().count() as f64 * 7.0 + 16.0;
        x += width;
    }
}

fn shares(svg: &mut String, report: &Report, time: &TimeAxis) {
    let base = TOP + CHART;
    let y = |share: f64| base - CHART * share.clamp(0.0, 1.0);
    legend(svg, TOP - 8.0, &[("cpu requested", BLUE), ("memory requested", ORANGE)]);
    for share in [0.0, 0.5, 1.0] {
        line(svg, LEFT, y(share), LEFT + PLOT, y(share), "#d5d8dd");
        text(svg, LEFT - 8.0, y(share) + 4.0, "end", GREY, &format!("{:.0} %", share * 100.0));
    }
    let points = |of: fn(&Point) -> f64| report.timeline.iter().map(move |p| (time.x(p.at), y(of(p))));
    steps(svg, points(|p| p.cpu), BLUE, false, base);
    steps(svg, points(|p| p.memory), ORANGE, false, base);
}

fn pods(svg: &mut String, report: &Report, time: &TimeAxis) {
    let top = TOP + CHART + GAP;
    let base = top + CHART;
    let max = report.timeline.iter().map(|p| (p.placed + p.lost).max(p.waiting)).max().unwrap_or(0).max(1);
    #[expect(clippy::cast_precision_loss, reason = "a picture")]
    let y = |pods: usize| base - CHART * pods as f64 / max as f64;
    let legend_of = [("pods on nodes", BLUE), ("pending pods", RED), ("on failed nodes, not evicted yet", GREY)];
    legend(svg, top - 8.0, &legend_of);
    line(svg, LEFT, base, LEFT + PLOT, base, "#d5d8dd");
    text(svg, LEFT - 8.0, base + 4.0, "end", GREY, "0");
    text(svg, LEFT - 8.0, top + 4.0, "end", GREY, &max.to_string());
    let placed = report.timeline.iter().map(|p| (time.x(p.at), y(p.placed)));
    steps(svg, placed, BLUE, true, base);
    // Stacked on top of the running pods.
    let until = report.timeline.iter().skip(1).map(|p| time.x(p.at)).chain([LEFT + PLOT]);
    for (point, until) in report.timeline.iter().zip(until).filter(|(point, _)| point.lost > 0) {
        let x = time.x(point.at);
        let top = y(point.placed + point.lost);
        area(svg, x, top, until - x, y(point.placed) - top, GREY, 0.5);
    }
    steps(svg, report.timeline.iter().map(|p| (time.x(p.at), y(p.waiting))), RED, false, base);
}

/// Draws a lane for each node or group of nodes: the requested share of its scarcest resource, red
/// while the node is down.
fn lanes_of(svg: &mut String, nodes: &[(&str, &NodeLoad)], lanes: usize, top: f64, time: &TimeAxis) {
    legend(svg, top - 8.0, &[("requested share of each node's scarcest resource", BLUE), ("node down", RED)]);
    let per = nodes.len().div_ceil(lanes).max(1);
    for (number, group) in nodes.chunks(per).enumerate() {
        #[expect(clippy::cast_precision_loss, reason = "40 at most")]
        let base = top + LANE * (number as f64 + 1.0) - 2.0;
        let name = match group {
            [(name, _)] => (*name).to_owned(),
            [(name, _), ..] => format!("{name} +{}", group.len() - 1),
            [] => continue,
        };
        let short: String =
            if name.chars().count() > 14 { name.chars().take(13).chain(['…']).collect() } else { name };
        text(svg, LEFT - 8.0, base - 2.0, "end", GREY, &short);
        line(svg, LEFT, base, LEFT + PLOT, base, "#e4e6ea");
        for (_, load) in group {
            outages(svg, load, base, group.len(), time);
        }
        steps(svg, lane(group, base, time), BLUE, true, base);
    }
}

/// Returns the average share of a group of nodes at equal time steps.
fn lane<'a>(group: &'a [(&str, &'a NodeLoad)], base: f64, time: &'a TimeAxis) -> impl Iterator<Item = (f64, f64)> + 'a {
    let mut cursors = vec![0_usize; group.len()];
    (0..=STEPS).map(move |step| {
        let at = time.seconds * f64::from(step) / f64::from(STEPS);
        let mut sum = 0;
        for ((_, load), cursor) in group.iter().zip(&mut cursors) {
            while load.shares.get(*cursor).is_some_and(|(changed, _)| time.since(*changed) <= at) {
                *cursor += 1;
            }
            sum += cursor.checked_sub(1).map_or(0, |last| load.shares[last].1);
        }
        #[expect(clippy::cast_precision_loss, reason = "thousandths")]
        let mean = sum as f64 / 1000.0 / group.len().max(1) as f64;
        (time.x(at), base - (LANE - 4.0) * mean.clamp(0.0, 1.0))
    })
}

/// Draws the outages of a node after it was first ready.
fn outages(svg: &mut String, load: &NodeLoad, base: f64, group_size: usize, time: &TimeAxis) {
    let mut changes = load.transitions.iter().skip_while(|(_, is_up)| !is_up).peekable();
    while let Some((at, is_up)) = changes.next() {
        if *is_up {
            continue;
        }
        let from = time.x(time.since(*at));
        let to = changes.peek().map_or(LEFT + PLOT, |(at, _)| time.x(time.since(*at)));
        let y = base - (LANE - 4.0);
        let width = (to - from).max(1.0);
        #[expect(clippy::cast_precision_loss, reason = "a picture")]
        let opacity = 0.5 / group_size as f64;
        area(svg, from, y, width, LANE - 4.0, RED, opacity);
    }
}
