//! Steersman's tasks, which [`USAGE`] lists.
//!
//! The rules for the tree are in `tests/tests/architecture.rs` and in the lint files.

// The output of a task runner goes to standard output.
#![allow(clippy::print_stdout)]

mod applications;
mod arch;
mod backups;
mod bench;
mod beside_docker;
mod binaries;
mod cache;
mod clients;
mod compare;
mod compose_applications;
mod compose_config;
mod conda;
mod conformance;
mod controller_runtime;
mod copies;
mod crates;
mod develop;
mod dist;
mod failures;
mod features;
mod files;
mod fuzz;
mod gateway;
mod go;
mod guides;
mod kubectl;
mod kubernetes;
mod kubernetes_module;
mod layers;
mod machine;
mod moves;
mod npm;
mod outside;
mod packages;
mod pictures;
mod postgres;
mod prerequisites;
mod python;
mod qualify;
mod released;
#[path = "../../../domain/src/kubernetes_version/releases.rs"]
mod releases;
mod run;
mod s3;
mod schema;
mod semver;
mod simulate;
mod site;
mod soak;
mod stopwatch;
mod suites;
mod tally;
mod targets;
mod test;
mod test_options;
mod test_tools;
mod tools;
mod verify;
mod vm;

use std::process::ExitCode;

const USAGE: &str = "\
usage: cargo xtask TASK

  verify [--all] [--cache] [--install-packages]
                    format, lints, the site, licences, crate archives, workflows, field tables: reads only. --all adds every
                    combination of features, the programs of the guides, rustdoc, macOS, and a build of each archive
  qualify           run all checks that CI leaves out: verify --all, semver, outside, vm and released. A second call goes on
                    with those that have not passed
  fix               generate the field tables, format, and apply automatic lint fixes
  test [--all | --second-tier | --suite NAME...] [--filter TEXT] [--install-packages]
                    run the first tier of tests, which needs only Rust and a C compiler. The second tier needs Debian 12,
                    and downloads the tools of its suites. --all runs both tiers. No package is installed without
                    --install-packages
  build [--cache]   only build `steer` and the tests of both tiers, with optimised libraries. --cache keeps the compiled
                    third-party crates for other checkouts, in ~/.cache/steersman-ci
  clients           run the example operators in Go and Java against `steer envtest-assets`
  controller-runtime [PACKAGE...]
                    run controller-runtime's own suites, or those of packages such as `cache`, against `steer envtest-assets`
  simulate [--seeds N] [--seed FIRST] [--trace]
                    run clusters of several servers in virtual time while network, disks, clocks and power fail
  compare [--kubernetes-version VERSION] [openapi] [FILE...]
                    send the same requests to steer and to a real kube-apiserver, and list by field where the responses and
                    the OpenAPI schemas differ
  compose-config    record the output of `docker-compose config` for our Compose files, and compare our model with it
  bench [--steer FILE] [PART...]
                    measure the `dist` build beside Kubernetes, and write the tables of docs/benchmarks.md
  backups [--megabytes N] [--steer FILE]
                    as root, measure backups of a database in a repository, and its restore, beside restic alone
  s3                save backups to a bucket of SeaweedFS, and start a new machine from them
  moves [--megabytes N] [--moves N] [--steer FILE]
                    as root, measure the outage of a database whose volume moves to another node, beside restic
  develop [--runs N] [--steer FILE]
                    as root, build a Compose file with buildah, and measure its start and the way of a saved line to it
  fuzz [--seconds N]
                    give changed inputs to each parser that reads from the network
  layers [--seeds N] [--seed FIRST]
                    as root, compare the files that containers see with those of containerd, for generated layers
  conformance [--kubernetes-version VERSION] [--hosts 1|2] [--pod-network KIND] [--list NAME]... [--filter TEXT]...
              [--processes N]
                    run Kubernetes' conformance tests, or a wider list of its tests, against `steer up` with containers
  applications [--only NAME]...
                    as root, run Traefik, Prometheus, Alertmanager, etcd, SeaweedFS and JupyterHub on two hosts
  compose-applications [--only NAME]... [--as root|user] [--steer FILE]
                    as root, run five applications from their Compose files, in clusters with and without root
  compose-sequences [--only NAME]... [--seed FIRST] [--seeds N] [--length N] [--replay FILE]... [--steer FILE]
                    as root, play generated commands on Docker Compose and on `steer compose`, and compare their results
  compose-speed [--runs N] [--steer FILE]
                    as root, measure `steer compose` beside Docker Compose
  soak [--minutes N] [--round-seconds N] [--memory MIB]
                    as root, run three hosts with containers under churn, and fail if memory, descriptors, kernel objects or
                    files still grow in the second half
  copies [--copies N] [--fault NAME]...
                    as root, save the volumes of PostgreSQL, SQLite and a mapped file 1,000 times under load, while parts are
                    killed and disks are full, and fail if a copy shows no single moment
  gateway [--test NAME]
                    as root, run the conformance tests of the Gateway API on two hosts
  kubernetes [--seed N] [--pods N] [--steer FILE]
                    as root, run the mirror and the library against a real Kubernetes, and compare with its scheduler
  failures [--only NAME]...
                    as root, record failures of pods and nodes on real kubelets, for the tests of `steer why`
  vm [--short] [--steer FILE] [--runtime-tests FILE]
                    run clusters with and without root, and the tests of the process runtime, on Debian's own kernel in an
                    emulated machine, and load the router's rules on Linux 5.10. --short runs only the cluster without root
  outside           install `steer` from the last commit, and run a host program that depends on it, both without our lock file
  released [--commit COMMIT] [--filter NAME]
                    run servers and agents of each released commit beside those of this tree, in one cluster
  semver [--record] compare the public API with that of the newest release, or store the description of that release
  site              build the documents as a web site in target/site/book, and check its links
  pictures          as root, take the screenshots in docs/pictures from a running cluster
  schema [--check]  generate the field tables of the served kinds, or only say whether they are up to date
  dist [--target x86_64|aarch64] [--profile NAME | --steer FILE] [--local] [--check [--short]]
                    build a Debian package, a tar archive with an install script, a wheel, npm packages and an OCI image, for
                    glibc 2.28 and newer, or with --local for this machine's. --check, as root, installs and uses them. It tests
                    the Debian package in an emulated machine with systemd, which --short leaves out";

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let argv: Vec<&str> = args.iter().map(String::as_str).collect();
    let outcome = match argv.as_slice() {
        ["verify", options @ ..] => verify::verify(options),
        ["site"] => site::site(),
        ["pictures"] => pictures::pictures(),
        ["fix"] => verify::fix(),
        ["test", options @ ..] => test::test(options),
        ["build"] => binaries::build_all(false),
        ["build", "--cache"] => binaries::build_all(true),
        ["clients"] => clients::clients(),
        ["controller-runtime", packages @ ..] => controller_runtime::controller_runtime(packages),
        ["simulate", options @ ..] => simulate::simulate(options),
        ["compare", options @ ..] => compare::compare(options),
        ["compose-config"] => compose_config::compose_config(),
        ["bench", options @ ..] => bench::bench(options),
        ["backups", options @ ..] => backups::backups(options),
        ["s3"] => s3::s3(),
        ["moves", options @ ..] => moves::moves(options),
        ["develop", options @ ..] => develop::develop(options),
        ["fuzz", options @ ..] => fuzz::fuzz(options),
        ["layers", options @ ..] => layers::layers(options),
        ["conformance", options @ ..] => conformance::conformance(options),
        ["applications", options @ ..] => applications::applications(options),
        ["compose-applications", options @ ..] => compose_applications::compose_applications(options),
        [task @ ("compose-sequences" | "compose-speed"), options @ ..] => beside_docker::beside_docker(task, options),
        ["soak", options @ ..] => soak::soak(options),
        ["copies", options @ ..] => copies::copies(options),
        ["gateway", options @ ..] => gateway::gateway(options),
        ["kubernetes", options @ ..] => kubernetes::kubernetes(options),
        ["failures", options @ ..] => failures::failures(options),
        ["vm", options @ ..] => vm::vm(options),
        ["dist", argv @ ..] => dist::dist(argv),
        ["released", options @ ..] => released::mixed(options),
        ["qualify"] => qualify::qualify(),
        ["outside"] => outside::outside(),
        ["semver"] => semver::semver(),
        ["semver", "--record"] => semver::record(),
        ["schema"] => schema::run(false),
        ["schema", "--check"] => schema::run(true),
        ["help" | "--help" | "-h"] => {
            println!("{USAGE}");
            return ExitCode::SUCCESS;
        }
        [] => Err(anyhow::anyhow!("no task named\n{USAGE}")),
        other => Err(anyhow::anyhow!("cannot read {:?}\n{USAGE}", other.join(" "))),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
}
