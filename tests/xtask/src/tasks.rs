//! The tasks, and the three groups of further ones. A task of a group also runs by its name alone.

use crate::{
    addons, applications, backups, bench, beside_docker, build, clients, compare, compose_applications, compose_config,
    conformance, controller_runtime, copies, develop, dist, failures, fuzz, gateway, guides, kubernetes, layers, life,
    moves, outside, pictures, qualify, reference, released, released_programs, s3, schema, simulate, site, soak, test,
    verify, vm,
};
use anyhow::{Result, bail, ensure};
use std::fmt::Write as _;

const HELP: [&str; 3] = ["help", "--help", "-h"];

struct Task {
    name: &'static str,
    options: &'static str,
    about: &'static str,
    run: fn(&[&str]) -> Result<()>,
}

const TASKS: &[Task] = &[
    Task {
        name: "test",
        options: "[--all | --second-tier | --suite NAME...] [--filter TEXT] [--install-packages]",
        about: "run the first tier of tests, which needs only Rust and a C compiler. The second tier needs Debian \
            12, and downloads the tools of its suites. --all runs both tiers. No package is installed without \
            --install-packages",
        run: test::test,
    },
    Task {
        name: "build",
        options: "[--lint] [--cache]",
        about: "only build `steer` and the tests of both tiers, with optimised libraries. --lint builds all other \
            targets too, and fails on any rustc or clippy warning. --cache keeps the compiled third-party crates \
            for other checkouts, in ~/.cache/steersman-ci",
        run: build::build,
    },
    Task {
        name: "verify",
        options: "[--all | --no-lints] [--install-packages]",
        about: "format, lints, the site, licences, crate archives, workflows, generated files: reads only. --all \
            adds every combination of features, the programs of the guides, rustdoc, macOS, and a build of each \
            archive. --no-lints leaves the lints to `build --lint`",
        run: verify::verify,
    },
    Task {
        name: "fix",
        options: "",
        about: "generate the field tables and the reference, format, and apply automatic lint fixes",
        run: |options| without(options, verify::fix),
    },
    Task {
        name: "qualify",
        options: "",
        about: "run the checks that are due before a release: verify --all, outside, vm, the guides, the data of \
            every release, and mixed clusters with the latest one. A second call runs only what has not passed",
        run: |options| without(options, qualify::qualify),
    },
    Task {
        name: "outside",
        options: "",
        about: "install `steer` from the last commit, and run a host program that depends on it, both without our \
            lock file",
        run: |options| without(options, outside::outside),
    },
    Task {
        name: "vm",
        options: "[--short] [--steer FILE] [--runtime-tests FILE]",
        about: "run clusters with and without root, and the tests of the process runtime, on Debian's own kernel \
            in an emulated machine, and load the router's rules on Linux 5.10. --short runs only the cluster \
            without root",
        run: vm::vm,
    },
    Task {
        name: "dist",
        options: "[--target x86_64|aarch64] [--profile NAME | --steer FILE] [--local] [--check [--short]]",
        about: "build a Debian package, a tar archive with an install script, a wheel, npm packages and an OCI \
            image, for glibc 2.28 and newer, or with --local for this machine's. --check, as root, installs \
            and uses them. It tests the Debian package in an emulated machine with systemd, which --short \
            leaves out",
        run: dist::dist,
    },
    Task {
        name: "suite",
        options: "NAME [OPTIONS]",
        about: "run a suite that CI leaves out, such as guides or conformance. `suite` alone lists them",
        run: |words| run_group("suite", SUITES, words),
    },
    Task {
        name: "bench",
        options: "NAME [OPTIONS]",
        about: "measure for docs/benchmarks.md. `bench help` lists the benchmarks",
        run: run_benchmark,
    },
    Task {
        name: "generate",
        options: "NAME [OPTIONS]",
        about: "write the site, its pictures, the reference, the field tables or the released programs. `generate` \
            alone lists them",
        run: |words| run_group("generate", GENERATORS, words),
    },
];

const SUITES: &[Task] = &[
    Task {
        name: "guides",
        options: "[--verbose] [--keep-going] [--steer FILE] [PAGE...]",
        about: "as root, play the commands of the guides, and compare their output with the pages",
        run: guides::play,
    },
    Task {
        name: "released",
        options: "[--filter NAME]",
        about: "run servers and agents of the current release beside those of this tree, in one cluster",
        run: released::mixed,
    },
    Task {
        name: "simulate",
        options: "[--seeds N] [--seed FIRST] [--trace]",
        about: "run clusters of several servers in virtual time while network, disks, clocks and power fail",
        run: simulate::simulate,
    },
    Task {
        name: "fuzz",
        options: "[--seconds N]",
        about: "give changed inputs to each parser that reads from the network",
        run: fuzz::fuzz,
    },
    Task {
        name: "conformance",
        options: "[--kubernetes-version VERSION] [--hosts 1|2] [--pod-network KIND] [--list NAME]... [--filter \
            TEXT]... [--processes N]",
        about: "run Kubernetes' conformance tests, or a wider list of its tests, against `steer up` with \
            containers",
        run: conformance::conformance,
    },
    Task {
        name: "gateway",
        options: "[--test NAME]",
        about: "as root, run the conformance tests of the Gateway API on two hosts",
        run: gateway::gateway,
    },
    Task {
        name: "compare",
        options: "[--kubernetes-version VERSION] [openapi] [FILE...]",
        about: "send the same requests to steer and to a real kube-apiserver, and list by field where the \
            responses and the OpenAPI schemas differ",
        run: compare::compare,
    },
    Task {
        name: "kubernetes",
        options: "[--seed N] [--pods N] [--steer FILE]",
        about: "as root, run the mirror and the library against a real Kubernetes, and compare with its scheduler",
        run: kubernetes::kubernetes,
    },
    Task {
        name: "failures",
        options: "[--only NAME]...",
        about: "as root, record failures of pods and nodes on real kubelets, for the tests of `steer why`",
        run: failures::failures,
    },
    Task {
        name: "clients",
        options: "",
        about: "run the example operators in Go and Java against `steer envtest-assets`",
        run: |options| without(options, clients::clients),
    },
    Task {
        name: "controller-runtime",
        options: "[PACKAGE...]",
        about: "run controller-runtime's own suites, or those of packages such as `cache`, against `steer \
            envtest-assets`",
        run: controller_runtime::controller_runtime,
    },
    Task {
        name: "applications",
        options: "[--only NAME]...",
        about: "as root, run Traefik, Prometheus, Alertmanager, etcd, SeaweedFS and JupyterHub on two hosts",
        run: applications::applications,
    },
    Task {
        name: "addons",
        options: "[--only NAME]...",
        about: "as root, run Argo CD, CloudNativePG and other add-ons on two hosts, before and after restarts of `steer`",
        run: addons::addons,
    },
    Task {
        name: "layers",
        options: "[--seeds N] [--seed FIRST]",
        about: "as root, compare the files that containers see with those of containerd, for generated layers",
        run: layers::layers,
    },
    Task {
        name: "compose-config",
        options: "",
        about: "record the output of `docker-compose config` for our Compose files, and compare our model with it",
        run: |options| without(options, compose_config::compose_config),
    },
    Task {
        name: "compose-applications",
        options: "[--only NAME]... [--as root|user] [--steer FILE]",
        about: "as root, run five applications from their Compose files, in clusters with and without root",
        run: compose_applications::compose_applications,
    },
    Task {
        name: "compose-sequences",
        options: "[--only NAME]... [--seed FIRST] [--seeds N] [--length N] [--replay FILE]... [--steer FILE]",
        about: "as root, play generated commands on Docker Compose and on `steer compose`, and compare their \
            results",
        run: |options| beside_docker::beside_docker("compose-sequences", options),
    },
    Task {
        name: "life",
        options: "[--seed N] [--steps N] [--only NAME]... [--steer FILE]",
        about: "as root, play releases, rollbacks, previews, reboots and restores of an application under \
            requests, and check its version, its rows and `steer why` after each",
        run: life::life,
    },
    Task {
        name: "failover",
        options: "[--only NAME]... [--steer FILE]",
        about: "as root, cut the power or the network of a database's node under writes, and check the promoted standby \
            against a ledger of commits",
        run: life::failover,
    },
    Task {
        name: "releases",
        options: "[--only NAME]... [--jobs N] [--steer FILE]",
        about: "as root, deploy good and bad releases of nginx, gunicorn and Node.js, and compare each verdict with \
            what visitors get",
        run: life::releases,
    },
    Task {
        name: "mutations",
        options: "[--half seen|unseen]... [--healthy] [--releases] [--seed N] [--count N] [--only NAME]... \
            [--jobs N] [--steer FILE]",
        about: "as root, record `steer why` for generated faults of working applications, and fail if a healthy one \
            with noisy logs gets a finding or an alert",
        run: life::mutations,
    },
    Task {
        name: "copies",
        options: "[--copies N] [--fault NAME]...",
        about: "as root, save the volumes of PostgreSQL, SQLite and a mapped file 1,000 times under load, while \
            parts are killed and disks are full, and fail if a copy shows no single moment",
        run: copies::copies,
    },
    Task {
        name: "s3",
        options: "",
        about: "save backups to a bucket of SeaweedFS, and start a new machine from them",
        run: |options| without(options, s3::s3),
    },
    Task {
        name: "soak",
        options: "[--minutes N] [--round-seconds N] [--releases] [--memory MIB]",
        about: "as root, run three hosts with containers under churn, and fail if memory, descriptors, kernel \
            objects or files still grow in the second half",
        run: soak::soak,
    },
];

const BENCHMARKS: &[Task] = &[
    Task {
        name: "server",
        options: "[--steer FILE] [PART...]",
        about: "measure the `dist` build beside Kubernetes, and write the tables of docs/benchmarks.md",
        run: bench::bench,
    },
    Task {
        name: "backups",
        options: "[--megabytes N] [--steer FILE]",
        about: "as root, measure backups of a database in a repository, and its restore, beside restic alone",
        run: backups::backups,
    },
    Task {
        name: "moves",
        options: "[--megabytes N] [--moves N] [--steer FILE]",
        about: "as root, measure the outage of a database whose volume moves to another node, beside restic",
        run: moves::moves,
    },
    Task {
        name: "develop",
        options: "[--runs N] [--steer FILE]",
        about: "as root, build a Compose file with buildah, and measure its start and the way of a saved line to \
            it",
        run: develop::develop,
    },
    Task {
        name: "deploy",
        options: "[--runs N] [--servers 1|3] [--steer FILE]",
        about: "as root, measure the way of a changed line from another machine to a response, and a rollback",
        run: life::deploy_speed,
    },
    Task {
        name: "deploy-scaling",
        options: "[--runs N] [--steer FILE]",
        about: "as root, compare the CPU time of deploying 50 and 500 services",
        run: life::deploy_scaling,
    },
    Task {
        name: "compose-builds",
        options: "[--runs N] [--steer FILE]",
        about: "as root, compare the built-in builder's images and rebuild times with Docker's",
        run: |options| beside_docker::beside_docker("compose-builds", options),
    },
    Task {
        name: "compose-speed",
        options: "[--runs N] [--steer FILE]",
        about: "as root, measure `steer compose` beside Docker Compose",
        run: |options| beside_docker::beside_docker("compose-speed", options),
    },
];

const GENERATORS: &[Task] = &[
    Task {
        name: "site",
        options: "",
        about: "build the documents as a web site in target/site/book, and check its links",
        run: |options| without(options, site::site),
    },
    Task {
        name: "pictures",
        options: "",
        about: "as root, take the screenshots in docs/pictures from a running cluster",
        run: |options| without(options, pictures::pictures),
    },
    Task {
        name: "reference",
        options: "[--check]",
        about: "write the pages of annotations, metrics and reasons of findings in docs/reference, or only say \
            whether they are up to date",
        run: |options| reference::run(has_flag(options, "--check")?),
    },
    Task {
        name: "released-programs",
        options: "[--check]",
        about: "copy the Rust programs in the current release's manual into the compatibility test, or only say \
            whether the copy is up to date",
        run: |options| released_programs::run(has_flag(options, "--check")?),
    },
    Task {
        name: "schema",
        options: "[--check]",
        about: "generate the field tables of the served kinds, or only say whether they are up to date",
        run: |options| schema::run(has_flag(options, "--check")?),
    },
];

/// Runs the task that the first word names.
///
/// # Errors
/// When there is no such task, or it fails.
pub(crate) fn run(words: &[&str]) -> Result<()> {
    if let [name, options @ ..] = words
        && let Some(task) = [SUITES, BENCHMARKS, GENERATORS].into_iter().find_map(|group| find(group, name))
    {
        return (task.run)(options);
    }
    run_group("", TASKS, words)
}

fn find<'a>(group: &'a [Task], name: &str) -> Option<&'a Task> {
    group.iter().find(|task| task.name == name)
}

fn run_group(group_name: &str, group: &[Task], words: &[&str]) -> Result<()> {
    let [name, options @ ..] = words else { bail!("no task named\n{}", usage(group_name, group)) };
    if HELP.contains(name) {
        print!("{}", usage(group_name, group));
        return Ok(());
    }
    match find(group, name) {
        Some(task) => (task.run)(options),
        None => bail!("there is no task {name:?}\n{}", usage(group_name, group)),
    }
}

/// Runs a benchmark. Without the name of one, the words are the options of `server`.
fn run_benchmark(words: &[&str]) -> Result<()> {
    match words.first() {
        Some(name) if HELP.contains(name) || find(BENCHMARKS, name).is_some() => run_group("bench", BENCHMARKS, words),
        _ => bench::bench(words),
    }
}

fn usage(group_name: &str, group: &[Task]) -> String {
    let mut text = format!("usage: {} NAME [OPTIONS]\n", format!("cargo xtask {group_name}").trim_end());
    for Task { name, options, about, .. } in group {
        // Writing into a string cannot fail.
        let _ = write!(text, "\n  {}\n      {about}\n", format!("{name} {options}").trim_end());
    }
    text
}

/// Runs a task that has no options.
fn without(options: &[&str], task: fn() -> Result<()>) -> Result<()> {
    ensure!(options.is_empty(), "cannot read {:?}: this task has no options", options.join(" "));
    task()
}

/// Returns whether the only option of a task is given.
fn has_flag(options: &[&str], flag: &str) -> Result<bool> {
    ensure!(options.is_empty() || options == [flag], "cannot read {:?}: the only option is {flag}", options.join(" "));
    Ok(!options.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn no_two_tasks_have_one_name() {
        let mut names = BTreeSet::new();
        for task in [TASKS, SUITES, BENCHMARKS, GENERATORS].into_iter().flatten() {
            assert!(names.insert(task.name), "{}", task.name);
        }
    }

    #[test]
    fn a_task_of_a_group_also_runs_by_its_name_alone() {
        for words in [&["generate", "schema", "--wrong"][..], &["schema", "--wrong"]] {
            assert_eq!(run(words).unwrap_err().to_string(), "cannot read \"--wrong\": the only option is --check");
        }
        assert!(run(&["suite", "schema"]).unwrap_err().to_string().contains("usage: cargo xtask suite NAME"));
    }
}
