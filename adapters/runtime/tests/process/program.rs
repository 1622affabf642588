//! A program for the pods of these tests and benchmarks, where a shell is not enough: it binds
//! sockets, as servers do.
//!
//! It prints one line per bind: `bound ADDRESS NANOSECONDS`, with the address that the system
//! reports and the start of listening since 1970, or `failed ERRNO`.

use socket2::{Domain, Socket, Type};
use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::process::{Child, Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

const USAGE: &str = "give one of: bind ADDRESS | serve ADDRESS TEXT | serve-ipv6-only ADDRESS TEXT | \
                     serve-each-family ADDRESS TEXT | \
                     bind-after-deaths ADDRESS | orphans | bind-forever | cost IP";

/// Number of callers that die during a bind.
const DEATHS: usize = 60;
/// Number of children that lose their parent.
const ORPHANS: usize = 12;
/// Number of binds for the average cost.
const COST_ROUNDS: u16 = 4000;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    if args.first().is_some_and(|mode| mode == "orphans")
        && let Err(error) = steersman_runtime::serve_as_first_process()
    {
        let _closed = writeln!(io::stderr(), "{error}");
        return ExitCode::FAILURE;
    }
    // Not in the main thread, since servers in many languages bind from another one.
    let outcome = std::thread::spawn(move || run(&args)).join();
    match outcome {
        Ok(Ok(())) => ExitCode::SUCCESS,
        Ok(Err(error)) => {
            let _closed = writeln!(io::stderr(), "{error}");
            ExitCode::FAILURE
        }
        Err(_) => ExitCode::FAILURE,
    }
}

fn run(args: &[String]) -> io::Result<()> {
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    match args[..] {
        // Tests always pass a text, which only servers use.
        ["bind", address] | ["bind", address, _] => listen(parse(address)?, false).map(|_| ()),
        ["serve", address, text] => serve(listen(parse(address)?, false)?, text),
        ["serve-each-family", address, text] => serve_each_family(parse(address)?, text),
        ["serve-ipv6-only", address, text] => serve(listen(parse(address)?, true)?, text),
        ["bind-after-deaths", address, _] => {
            for death in 0..DEATHS {
                let mut child = spawn_self()?;
                // A varying number of binds, so that each child is killed at another point.
                let mut binds = vec![0; 1 + death % 7];
                let read = child.stdout.as_mut().map_or(Ok(()), |stdout| stdout.read_exact(&mut binds));
                child.kill()?;
                child.wait()?;
                read?;
            }
            listen(parse(address)?, false).map(|_| ())
        }
        ["orphans"] => orphans(),
        ["bind-forever"] => bind_forever(),
        ["cost", ip] => cost(parse(ip)?),
        _ => Err(io::Error::new(io::ErrorKind::InvalidInput, USAGE)),
    }
}

fn parse<T: std::str::FromStr>(text: &str) -> io::Result<T> {
    text.parse().map_err(|_| io::Error::new(io::ErrorKind::InvalidInput, format!("{text} is no address; {USAGE}")))
}

fn socket(ip: IpAddr, only_v6: bool) -> io::Result<Socket> {
    let domain = if ip.is_ipv4() { Domain::IPV4 } else { Domain::IPV6 };
    let socket = Socket::new(domain, Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    if ip.is_ipv6() {
        socket.set_only_v6(only_v6)?;
    }
    Ok(socket)
}

/// Binds and listens, and prints the result. A failed bind is printed, and is not an error of this
/// program.
fn listen(address: SocketAddr, only_v6: bool) -> io::Result<Option<Socket>> {
    let socket = socket(address.ip(), only_v6)?;
    if let Err(error) = socket.bind(&address.into()) {
        let errno = error.raw_os_error().ok_or(error)?;
        print(&format!("failed {errno}\n"))?;
        return Ok(None);
    }
    socket.listen(16)?;
    let address = socket.local_addr()?.as_socket().ok_or(io::ErrorKind::AddrNotAvailable)?;
    print(&format!("bound {address}\n"))?;
    Ok(Some(socket))
}

/// Serves all addresses with one socket per family, starting with that of the given address.
fn serve_each_family(first: SocketAddr, text: &str) -> io::Result<()> {
    let other: IpAddr = if first.is_ipv4() { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() };
    let sockets = (listen(first, true)?, listen(SocketAddr::new(other, first.port()), true)?);
    let other_text = text.to_owned();
    let other = std::thread::spawn(move || serve(sockets.1, &other_text));
    serve(sockets.0, text)?;
    other.join().unwrap_or(Ok(()))
}

/// Sends a text to each client.
fn serve(socket: Option<Socket>, text: &str) -> io::Result<()> {
    let Some(socket) = socket else { return Ok(()) };
    loop {
        let (mut connection, _) = socket.accept()?;
        // The client may have disconnected.
        let _gone = connection.write_all(text.as_bytes());
    }
}

fn print(text: &str) -> io::Result<()> {
    let mut out = io::stdout().lock();
    out.write_all(text.as_bytes())?;
    out.flush()
}

/// Starts this program as a child that binds until it is killed.
fn spawn_self() -> io::Result<Child> {
    Command::new(std::env::current_exe()?).arg("bind-forever").stdout(Stdio::piped()).spawn()
}

/// Writes one byte per bind, whatever its result. Only the completed call matters.
fn bind_forever() -> io::Result<()> {
    let port = 20_000 + u16::try_from(std::process::id() % 20_000).unwrap_or_default();
    loop {
        let ip = IpAddr::from([0, 0, 0, 0]);
        let _taken = socket(ip, false)?.bind(&SocketAddr::from((ip, port)).into());
        print(".")?;
    }
}

/// Creates orphaned children, and reports when all are gone. Without a process that reaps them, it
/// never does.
fn orphans() -> io::Result<()> {
    for _ in 0..ORPHANS {
        Command::new("sh").args(["-c", "sleep 0.01 &"]).status()?;
    }
    let others = || -> io::Result<usize> {
        let entries = std::fs::read_dir("/proc")?.flatten();
        let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
        Ok(pids.filter(|pid| *pid != 1 && *pid != std::process::id()).count())
    };
    while others()? > 0 {
        std::thread::sleep(Duration::from_millis(5));
    }
    print("none is left\n")
}

/// Prints the average duration of a bind to this address, in microseconds.
fn cost(ip: IpAddr) -> io::Result<()> {
    let mut total = Duration::ZERO;
    for round in 0..COST_ROUNDS {
        let socket = socket(ip, false)?;
        let address = SocketAddr::from((ip, 30_000 + round % 100)).into();
        let begun = Instant::now();
        socket.bind(&address)?;
        total += begun.elapsed();
    }
    print(&format!("{:.1}", total.as_secs_f64() * 1e6 / f64::from(COST_ROUNDS)))
}
