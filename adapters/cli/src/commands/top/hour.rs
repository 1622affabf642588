//! Usage per minute of the last hour as a one-line chart.

use super::{Metrics, Usage};

/// Minutes per character.
const MINUTES_PER_BAR: usize = 5;
const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

/// Returns the character for an amount, in a chart whose highest bar is `max`.
pub(super) fn bar(amount: i64, max: i64) -> char {
    BARS[usize::try_from(amount.saturating_mul(7) / max.max(1)).unwrap_or(0).min(7)]
}

/// Draws the maximum of each five minutes; the highest bar is the overall maximum.
fn sparkline(amounts: &[i64]) -> String {
    let max = amounts.iter().copied().max().unwrap_or(0);
    // Counted back from now, so that all charts in a table end at the same time.
    let mut bars: Vec<char> =
        amounts.rchunks(MINUTES_PER_BAR).map(|chunk| bar(chunk.iter().copied().max().unwrap_or(0), max)).collect();
    bars.reverse();
    bars.into_iter().collect()
}

/// Column titles for the cells from [`cells`].
pub(super) const TITLES: [&str; 4] = ["CPU MAX", "CPU LAST HOUR", "MEMORY MAX", "MEMORY LAST HOUR"];

/// Returns the maximum and the chart for CPU and for memory.
pub(super) fn cells(metrics: &Metrics) -> [String; 4] {
    let samples: Vec<Usage> = metrics.samples.iter().map(|sample| Usage::of(&sample.usage)).collect();
    let max = samples.iter().fold(Usage::default(), |max, used| Usage {
        cpu_milli: max.cpu_milli.max(used.cpu_milli),
        memory_bytes: max.memory_bytes.max(used.memory_bytes),
    });
    let [cpu, memory] = if samples.is_empty() { ["", ""].map(str::to_owned) } else { max.cells() };
    let sparkline = |amount: fn(&Usage) -> i64| sparkline(&samples.iter().map(amount).collect::<Vec<_>>());
    [cpu, sparkline(|used| used.cpu_milli), memory, sparkline(|used| used.memory_bytes)]
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use steersman_domain::views::decode;

    #[test]
    fn sparklines_end_now_and_scale_to_their_maximum() {
        assert_eq!(sparkline(&[0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 0]), "▁▁█");
        assert_eq!(sparkline(&[3, 3]), "█");
        assert_eq!(sparkline(&[]), "");
        assert_eq!(sparkline(&[0]), "▁");
    }

    #[test]
    fn a_server_without_samples_leaves_the_cells_empty() {
        assert_eq!(cells(&decode(&json!({}))), ["", "", "", ""]);
        let sample = |cpu: &str| json!({"usage": {"cpu": cpu, "memory": "2048Ki"}});
        assert_eq!(cells(&decode(&json!({"samples": [sample("250m"), sample("100m")]}))), ["250m", "█", "2Mi", "█"]);
    }
}
