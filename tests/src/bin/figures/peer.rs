//! Steersman beside Kubernetes. Both sides store on the same disk, and get the same requests with a bearer token over
//! HTTP/1.1, one side after the other.

use crate::api::{CLIENTS, Call, request_rate};
use crate::client::Target;
use crate::cluster::ticks;
use crate::{median, steer};
use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::Duration;
use steersman_tests::control_plane::{ControlPlane, TOKEN};
use steersman_tests::steer::SteerUp;
use steersman_tests::wait::eventually;

/// Rounds in which the sides take turns.
pub(crate) const ROUNDS: usize = 3;

/// Both servers.
pub(crate) struct Servers {
    /// Steersman and Kubernetes.
    pub(crate) sides: [Side; 2],
    pub(crate) runtime: tokio::runtime::Runtime,
    _running: (SteerUp, ControlPlane),
}

/// The client and the processes of one server.
pub(crate) struct Side {
    pub(crate) target: Target,
    pub(crate) pids: Vec<u32>,
}

/// The speed of one kind of work on one side.
#[derive(Clone, Copy)]
pub(crate) struct Speed {
    pub(crate) per_second: f64,
    /// CPU time of the server's processes for each unit.
    micros: f64,
}

impl Speed {
    /// Converts to a smaller unit, such as the objects of a list.
    pub(crate) fn times(self, units: usize) -> Self {
        Speed { per_second: self.per_second * units as f64, micros: self.micros / units as f64 }
    }
}

impl Side {
    /// Runs work that returns its units per second.
    pub(crate) async fn speed(&self, units: usize, work: impl Future<Output = f64>) -> Speed {
        let before = self.ticks();
        let per_second = work.await;
        Speed { per_second, micros: (self.ticks() - before) as f64 * 10_000.0 / units as f64 }
    }

    /// Returns the CPU time of all processes, in hundredths of a second.
    pub(crate) fn ticks(&self) -> u64 {
        self.pids.iter().map(|pid| ticks(*pid)).sum()
    }

    /// Lets every client send a number of requests.
    pub(crate) async fn requests(
        &self,
        per_client: usize,
        request: impl Fn(usize, usize) -> Call + Copy + Send + 'static,
    ) -> Speed {
        self.speed(CLIENTS * per_client, request_rate(&self.target, per_client, request)).await
    }
}

impl Servers {
    /// Starts both. Steersman always runs its controllers, Kubernetes only on request.
    pub(crate) fn start(has_controllers: bool) -> Self {
        let programs = PathBuf::from(std::env::var_os("STEERSMAN_KUBERNETES").expect("`cargo xtask bench` sets it"));
        let mut kubernetes = ControlPlane::start(&programs);
        if has_controllers {
            kubernetes.start_controllers(&programs);
        }
        let steer = steer(&["--nodes", "0", "--token-auth-file", &kubernetes.token_file().to_string_lossy()]);
        let (address, authorities) = kubernetes.endpoint();
        let ours =
            Target::with_token(steer.url().trim_start_matches("https://"), &steer.data().path().join("ca.crt"), TOKEN);
        let sides = [
            Side { target: ours, pids: vec![steer.pid()] },
            Side { target: Target::with_token(&address, &authorities, TOKEN), pids: kubernetes.pids().collect() },
        ];
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        Servers { sides, runtime: runtime.expect("a runtime"), _running: (steer, kubernetes) }
    }

    /// Waits for a second in which the servers use less than a fifth of a core. After their start or their turn, they
    /// would take the cores from the other side.
    pub(crate) fn wait_until_idle(&self) {
        let used = || self.sides.iter().map(Side::ticks).sum::<u64>();
        eventually(Duration::from_secs(120), "both servers are idle", || {
            let before = used();
            std::thread::sleep(Duration::from_secs(1));
            let percent = used() - before;
            if percent < 20 { Ok(()) } else { Err(format!("{percent} % of a core")) }
        });
    }

    /// Measures work on both sides in turn, and publishes a table with a row for each kind of work.
    pub(crate) fn compare<const N: usize>(
        &self,
        part: &str,
        rows: [&str; N],
        measure: impl AsyncFn(&Side, usize) -> [Speed; N],
    ) {
        let turn = |side, round| {
            self.wait_until_idle();
            self.runtime.block_on(measure(side, round))
        };
        let round = |round| self.sides.each_ref().map(|side| turn(side, round));
        let rounds: Vec<[[Speed; N]; 2]> = (0..ROUNDS).map(round).collect();
        let mut table =
            "| Per second | Steersman | CPU, µs | Kubernetes | CPU, µs | Ratio |\n|---|---|---|---|---|---|\n"
                .to_owned();
        for (row, work) in rows.into_iter().enumerate() {
            let [ours, theirs] = [0, 1].map(|side| {
                let of = |value: fn(Speed) -> f64| median(rounds.iter().map(|round| value(round[side][row])).collect());
                format!("{:.0} | {:.0}", of(|speed| speed.per_second), of(|speed| speed.micros))
            });
            let mut ratios: Vec<f64> = rounds.iter().map(|[a, b]| a[row].per_second / b[row].per_second).collect();
            ratios.sort_by(f64::total_cmp);
            let [least, ratio, most] = [0, ROUNDS / 2, ROUNDS - 1].map(|at| ratios[at]);
            writeln!(table, "| {work} | {ours} | {theirs} | {ratio:.1} ({least:.1} to {most:.1}) |")
                .expect("a string grows");
        }
        publish(part, &table);
    }
}

/// Prints a table, and replaces the one after the part's marker in the page that `STEERSMAN_PAGE` names.
pub(crate) fn publish(part: &str, table: &str) {
    println!("{part}:\n{table}");
    let Some(path) = std::env::var_os("STEERSMAN_PAGE") else { return };
    let page = std::fs::read_to_string(&path).expect("the page is readable");
    let marker = format!("<!-- cargo xtask bench {part} -->\n\n");
    let (before, rest) = page.split_once(&marker).expect("the page has the marker of the part");
    let (_, after) = rest.split_once("\n\n").expect("text follows the table");
    std::fs::write(path, format!("{before}{marker}{table}\n{after}")).expect("the page is writable");
}
