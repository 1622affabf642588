//! Runs the command of the README and then those of `docs/getting-started.md`, as an ordinary user on a host of its own,
//! and compares their output.

use crate::browser::Browser;
use crate::develop::Docker;
use crate::image::Layer;
use crate::registry::Registry;
use crate::rootless::{RANGES, wrapper};
use crate::{TIMEOUT, catalog, has};
use std::net::TcpListener;
use std::process::{Command, Stdio};
use steersman_tests::netns::Hosts;
use steersman_tests::process::{Signal, kill_all_using, signal, using_dir};
use steersman_tests::steer::{NO_INTERNET, watchdog};
use steersman_tests::tree::root;
use steersman_tests::wait::{eventually, until};
use tempfile::TempDir;

/// The commands that only look, and may be too early.
const READS: [&str; 3] = ["steer get", "steer why", "curl"];

/// Returns whether a text has a pattern's parts, between which `…` stands for anything. Spaces count as one.
fn matches(pattern: &str, text: &str) -> bool {
    let plain = |text: &str| {
        text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ") + "\n").collect::<String>()
    };
    let pattern = format!("\n{}", plain(pattern)).replace("\n…\n", "\n…");
    let text = format!("\n{}", plain(text));
    let mut parts = pattern.split('…');
    let rest = text.strip_prefix(parts.next().unwrap_or_default());
    let Some(last) = parts.next_back() else { return rest == Some("") };
    parts.fold(rest, |rest, part| Some(rest?.split_once(part)?.1)).is_some_and(|rest| rest.ends_with(last))
}

/// The terminal of an ordinary user, with the examples of a checkout. It stops what a failed test has left.
struct Shell {
    home: TempDir,
    /// Has a program `steer` that drops root.
    programs: TempDir,
    mirror: String,
}

impl Shell {
    fn new(mirror: String) -> Self {
        let shell = Shell { home: tempfile::tempdir().unwrap(), programs: wrapper(RANGES), mirror };
        // That user may be unable to read the checkout itself.
        let copy = format!(
            "mkdir docs && cp -rL '{}' docs/examples && chmod -R a+rX docs",
            root().join("docs/examples").display()
        );
        assert_eq!(shell.run(&copy), "");
        shell
    }

    fn command(&self, line: &str) -> Command {
        let home = self.home.path();
        let path = format!("{}:/usr/local/bin:{}", self.programs.path().display(), std::env::var("PATH").unwrap());
        let mut shell = Command::new("sh");
        shell.arg("-c").arg(format!("exec 2>&1; {line}")).current_dir(home).stdin(Stdio::null());
        shell.env_clear().env("PATH", path).env("HOME", home).env("CHECKOUT", home);
        shell
            .env("HTTPS_PROXY", NO_INTERNET)
            .env("NO_PROXY", ".localhost")
            .env("STEERSMAN_REGISTRY_MIRROR", &self.mirror);
        shell
    }

    fn run(&self, line: &str) -> String {
        let output = self.command(line).output().unwrap().stdout;
        // A busy host adds lines to the log.
        String::from_utf8_lossy(&output).split_inclusive('\n').filter(|line| !line.contains("Z  WARN ")).collect()
    }

    /// Repeats a command until its output has a text.
    fn run_until(&self, line: &str, text: &str) {
        until(TIMEOUT, &format!("{line} prints {text}"), || self.run(line).contains(text), || self.run(line));
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        self.run("steer down --data-dir ~/second; steer down");
        kill_all_using(self.home.path());
    }
}

/// Returns the URL that an output has for an Ingress.
fn printed_url<'a>(output: &'a str, ingress: &str) -> Option<&'a str> {
    let (_, rest) = output.split_once(&format!("ingress/{ingress}: "))?;
    Some(rest.split_once(" (at ")?.0)
}

/// Runs the command of the README until the shop answers, and ends it with Ctrl-C.
fn follow_the_readme(shell: &Shell) {
    let readme = std::fs::read_to_string(root().join("README.md")).unwrap();
    let arguments = readme.lines().find_map(|line| line.strip_prefix("cargo run -- ")).unwrap();
    let log = tempfile::NamedTempFile::new().unwrap();
    let mut up = shell.command(&format!("exec steer {arguments}")).stdout(log.reopen().unwrap()).spawn().unwrap();
    let mut watchdog = watchdog(up.id());
    let output = || std::fs::read_to_string(log.path()).unwrap();
    until(TIMEOUT, "the URL of the shop", || printed_url(&output(), "shop").is_some(), output);
    assert_eq!(printed_url(&output(), "shop"), Some("https://shop.localhost:10443"));
    let curl = "curl -s --cacert ~/.local/state/steersman/ca.crt";
    shell.run_until(&format!("{curl} https://shop.localhost:10443"), "shop-api-");
    shell.run_until(&format!("{curl} --location http://shop.localhost:11080"), "shop-api-");
    watchdog.kill().and_then(|()| watchdog.wait()).unwrap();
    assert!(signal(up.id(), Signal::INT));
    assert!(up.wait().unwrap().success(), "{}", output());
}

/// Installs a `docker` whose result is that of the Dockerfile in the tutorial.
fn install_docker(shell: &Shell) -> Docker {
    let page = std::fs::read(root().join("docs/examples/app/site/index.html")).unwrap();
    let docker = Docker::new(&catalog::nginx().with(Layer::new().file("usr/share/nginx/html/index.html", page)));
    let dir = docker.dir().display();
    let programs = shell.programs.path().display();
    assert_eq!(
        shell.run(&format!("chmod -R a+rX {dir} && chmod a+rx {programs} && ln -s {dir}/docker {programs}")),
        ""
    );
    docker
}

/// Opens a page in a browser with its default settings, which shows a warning in place of one that it distrusts.
fn open_in_a_browser(url: &str, text: &str) {
    let browser = Browser::start();
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        let mut page = browser.page(800, 600).await;
        page.open(url).await;
        page.wait_text(text).await;
    });
}

#[test]
#[ignore = "needs root"]
fn the_readme_and_then_the_tutorial_work_as_written() {
    let page = std::fs::read_to_string(root().join("docs/getting-started.md")).unwrap();
    let blocks = page.split("```console").skip(1).map(|block| block.split("```").next().unwrap());
    let steps: Vec<_> =
        blocks.flat_map(|block| block.split("\n$ ").skip(1)).map(|it| it.split_once('\n').unwrap()).collect();
    assert!(steps.len() > 10, "{steps:?}");
    Hosts::new("tutorial").on(0, || {
        let registry = Registry::start();
        registry.push("library/nginx:1.27", &catalog::nginx());
        let shell = Shell::new(format!("http://{}", registry.host()));
        let _docker = install_docker(&shell);
        follow_the_readme(&shell);
        let mut has_opened_the_page = false;
        for (line, expected) in steps {
            let output = eventually(TIMEOUT, &format!("{line} prints\n{expected}"), || match shell.run(line) {
                output if matches(expected, &output) => Ok(output),
                output if READS.iter().any(|start| line.starts_with(start)) => Err(output),
                output => panic!("{line} should print\n{expected}\nbut printed\n{output}"),
            });
            if let Some(url) = printed_url(&output, "hello") {
                shell.run_until(&format!("curl -s {url}"), "Welcome to nginx!");
                open_in_a_browser(url, "Welcome to nginx!");
                has_opened_the_page = true;
                shell.run_until("curl -sk https://shop.localhost:10443", "shop-api-");
                let refused = shell.run("steer why http://hello.localhost; echo code $?");
                has(&refused, &format!("http://hello.localhost: fails: nothing listens on port 80: use {url}"));
                has(&refused, "code 1");
            }
        }
        assert!(has_opened_the_page);
        until(TIMEOUT, "nothing is left running", || using_dir(shell.home.path()).is_empty(), String::new);
    });
}

#[test]
#[ignore = "needs root"]
fn the_port_for_browsers_may_be_taken() {
    Hosts::new("taken").on(0, || {
        let _of_another_program = TcpListener::bind("127.0.0.1:11080").unwrap();
        let shell = Shell::new(NO_INTERNET.into());
        let plain = "sed -e '/^  tls:/,+1d' docs/examples/shop.yaml | steer up --detach --wait -f -";
        let output = shell.run(plain);
        assert_eq!(printed_url(&output, "shop"), Some("http://shop.localhost:10080"), "{output}");
        shell.run_until("curl -s http://shop.localhost:10080", "shop-api-");
        shell.run_until("steer why", "No problems found.");
    });
}

#[test]
fn only_dots_match_other_text() {
    assert!(matches("a   b\nc-… d\n…\n", "a b\nc-1 d\n") && matches("a\n…\n", "a\nb\nc\n") && matches("…\n", "a\n"));
    assert!(matches("…\nb\n", "b\n") && matches("…\nb\n", "a\nb\n"));
    assert!(!matches("a\n", "a\nb\n") && !matches("a … c\n", "a b d\n") && !matches("b\n…\n", "a\nb\n"));
}
