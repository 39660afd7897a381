//! Keeps the processes of a cluster running in a terminal.

pub(crate) mod leader;

use std::convert::Infallible;
use std::error::Error;
use std::future::poll_fn;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Mutex;
use std::task::Poll;
use std::time::Duration;

use catga::host::StopSignals;
use catga_cli::client::{Call, Client};
use serde::Deserialize;

pub use self::leader::StatusAccess;
use crate::terminal::print;
use crate::{ServerError, Servers, dashboard_line};

/// How often the processes are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How often a starting node is asked why it waits.
const REASON_INTERVAL: Duration = Duration::from_secs(1);

/// How long a killed node stays down, so that the user can see the other nodes serve.
const RESTART_DELAY: Duration = Duration::from_secs(2);

/// The advice for a port that is in use.
const FREE_PORTS: &str = "\nmove all nodes to free ports, for instance with --port 6001; a second cluster also \
                          needs a directory of its own, for instance DATA_DIR=data2";

/// Runs `servers`, whose data and logs are in `dir`, until a signal arrives or the majority is lost, and shuts them
/// down. Restarts killed nodes. Once the nodes are ready, calls `welcome` with them and the index of their leader, and
/// prints the result and the [`dashboard_line`].
///
/// ```no_run
/// use catga_fleet::{ServerOptions, Servers, StatusAccess, supervise};
///
/// let dir = std::path::Path::new("data");
/// let servers = Servers::new(ServerOptions::cluster("shop", dir), 5001);
/// let run = supervise(servers, dir, &StatusAccess::Open, |_, _| "ready\n".to_owned());
/// ```
///
/// # Errors
/// When a port or the data directories are in use, the majority has exited, or a node does not stop.
///
/// # Cancel safety
/// Dropping the future kills the processes.
pub async fn supervise(
    servers: Servers,
    dir: &Path,
    access: &StatusAccess,
    welcome: impl FnOnce(&Servers, Option<usize>) -> String,
) -> Result<ExitCode, Box<dyn Error>> {
    let welcome = Mutex::new(Some(welcome));
    let welcome = |servers: &Servers, leader, dashboard: &str| {
        let welcome = welcome.lock().ok().and_then(|mut slot| slot.take());
        let text = welcome.map(|welcome| welcome(servers, leader)).unwrap_or_default();
        if dashboard.is_empty() { text } else { format!("{text}\n{dashboard}") }
    };
    supervise_all(vec![servers], dir, access, &welcome).await
}

/// As [`supervise`], until one of the `clusters` fails. `welcome` is called for each, and places its [`dashboard_line`].
pub(crate) async fn supervise_all(
    mut clusters: Vec<Servers>,
    dir: &Path,
    access: &StatusAccess,
    welcome: &impl Fn(&Servers, Option<usize>, &str) -> String,
) -> Result<ExitCode, Box<dyn Error>> {
    let mut stop = StopSignals::listen()?;
    for servers in &clusters {
        check_unused(servers).await?;
    }
    let count = clusters.iter().map(|servers| servers.all().len()).sum();
    print(&format!("Starting {count} nodes; their data and logs are in {}.\n\n", dir.display()));
    let mut all: Vec<_> = clusters
        .iter_mut()
        .map(|servers| Box::pin(keep_running(servers, access, welcome)))
        .collect();
    let first_end = poll_fn(move |cx| {
        all.iter_mut()
            .map(|running| running.as_mut().poll(cx))
            .find(Poll::is_ready)
            .unwrap_or(Poll::Pending)
    });
    let failures = tokio::select! {
        failures = first_end => Some(failures),
        () = stop.next() => None,
    };
    let mut servers = Servers::from_vec(clusters.into_iter().flat_map(Servers::into_vec).collect());
    if failures.is_none() {
        print("\nDraining all nodes; a second signal kills them.\n");
        // A killed node that awaits its restart does not count as a failure.
        for number in 0..count {
            let server = servers.server_mut(number);
            if server.check_running().is_err_and(|why| why.killed().is_some()) {
                server.kill()?;
            }
        }
    }
    let stopped = tokio::select! {
        stopped = servers.stop() => stopped,
        // Dropping `servers` kills the processes.
        () = stop.next() => match &failures {
            Some(_) => Ok(()),
            None => return Ok(ExitCode::FAILURE),
        },
    };
    match failures {
        Some(failures) => {
            Err(failures.into_iter().map(with_advice).collect::<Vec<_>>().join("\n").into())
        }
        None => {
            stopped?;
            print("All nodes have stopped.\n");
            Ok(ExitCode::SUCCESS)
        }
    }
}

async fn check_unused(servers: &Servers) -> Result<(), Box<dyn Error>> {
    // Checks the ports first: another cluster's nodes on these ports would be mistaken for ours.
    for server in servers.all() {
        if let Err(error) = TcpListener::bind(server.address()) {
            let name = server.options().label();
            let port = server.address().port();
            return Err(format!("{name} cannot listen on port {port}: {error}{FREE_PORTS}").into());
        }
    }
    let count = servers.all().len();
    // Checks the locks first: new nodes would write their errors into the logs of running nodes. A locked minority is
    // only a warning, because the majority can start.
    let in_use = servers.dirs_in_use().await;
    if let Some(first) = in_use.first() {
        let why = format!(
            "the data directory {} is in use by another process: stop that process, or give this cluster a \
             directory of its own, for instance with DATA_DIR=data2",
            first.display()
        );
        if in_use.len() * 2 >= count {
            return Err(why.into());
        }
        print(&format!("warning: {why}\n"));
    }
    Ok(())
}

/// Starts the nodes and restarts killed ones, until the cluster has lost its majority. Returns the failures.
async fn keep_running(
    servers: &mut Servers,
    access: &StatusAccess,
    welcome: impl FnOnce(&Servers, Option<usize>, &str) -> String,
) -> Vec<ServerError> {
    let first = servers.addresses()[0];
    let started = async {
        servers.spawn()?;
        tokio::select! {
            started = servers.wait_until_rest_is_ready() => started,
            never = print_wait_reasons(first) => match never {},
        }
    };
    let mut failed = match started.await {
        Ok(failed) if failed.len() * 2 >= servers.all().len() => return failed,
        Ok(failed) => failed,
        Err(why) => return vec![why],
    };
    let leader = match leader::find(servers, access).await {
        Ok(leader) => leader,
        Err(why) => return vec![why],
    };
    let dashboard = match servers.all().iter().find(|server| server.pid().is_some()) {
        Some(server) => dashboard_line(server, access).await,
        None => String::new(),
    };
    print(&welcome(servers, leader, &dashboard));
    for why in &failed {
        print(&format!("\n{why}; the other nodes continue.\n"));
    }
    loop {
        if let Err(why) = check_nodes(servers, access, &mut failed).await {
            failed.push(why);
            return failed;
        }
        let running = servers.all().len() - failed.len();
        if running * 2 <= servers.all().len() {
            print("\nNo majority of the nodes is running: draining the others.\n");
            return failed;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Prints why the starting node at `address` waits, such as for a restore after `data` was deleted. Its log is a file,
/// so the terminal would otherwise stay silent until the timeout.
async fn print_wait_reasons(address: SocketAddr) -> Infallible {
    let mut printed = Vec::new();
    loop {
        tokio::time::sleep(REASON_INTERVAL).await;
        let answer = Client::new(vec![address]).send(&Call::get("/readyz")).await;
        let Some(readiness) = answer.ok().and_then(|answer| answer.json::<Readiness>()) else {
            continue;
        };
        if readiness.node.is_some() {
            continue;
        }
        // The first reason only says that the node is starting.
        for reason in readiness.reasons.into_iter().skip(1) {
            if !printed.contains(&reason) {
                print(&format!("The node at port {} waits: {reason}.\n\n", address.port()));
                printed.push(reason);
            }
        }
    }
}

/// The body of `/readyz`.
#[derive(Deserialize)]
struct Readiness {
    /// None while the node is starting.
    node: Option<String>,
    reasons: Vec<String>,
}

/// Restarts killed nodes. A node that exited on its own would do so again: it is added to `failed`.
async fn check_nodes(
    servers: &mut Servers,
    access: &StatusAccess,
    failed: &mut Vec<ServerError>,
) -> Result<(), ServerError> {
    let mut killed = Vec::new();
    for number in 0..servers.all().len() {
        // A log that cannot be rotated grows, which is no reason to stop the nodes.
        let _ = servers.server_mut(number).rotate_log();
        let Err(why) = servers.server_mut(number).check_running() else { continue };
        if let Some(node) = why.killed() {
            print(&format!("\n{node} was killed; the other nodes continue.\n"));
            killed.push(number);
        } else {
            print(&format!("\n{why}; the other nodes continue.\n"));
            // Reaps the process, so that it is not reported again.
            servers.server_mut(number).kill()?;
            failed.push(why);
        }
    }
    if killed.is_empty() { Ok(()) } else { restart(servers, access, &killed).await }
}

/// Starts all killed nodes before it waits for any: they may need each other for a quorum.
async fn restart(
    servers: &mut Servers,
    access: &StatusAccess,
    killed: &[usize],
) -> Result<(), ServerError> {
    tokio::time::sleep(RESTART_DELAY).await;
    // Without a quorum there is no leader.
    let found = tokio::time::timeout(RESTART_DELAY, leader::find(servers, access)).await;
    if let Ok(Ok(Some(leader))) = found {
        print(&format!("{} is the leader.\n", servers.all()[leader].options().label()));
    }
    for number in killed {
        let server = servers.server_mut(*number);
        server.spawn()?;
        print(&format!("{} is restarting.\n", server.options().label()));
    }
    for number in killed {
        let server = servers.server_mut(*number);
        match server.wait_until_ready().await {
            Ok(_) => {
                let node = server.options().label();
                let pid = server.pid().unwrap_or_default();
                print(&format!("{node} is back as process {pid}, and has caught up.\n"));
            }
            // The next check reports it.
            Err(ServerError::Exited { .. }) => {}
            Err(why) => return Err(why),
        }
    }
    Ok(())
}

fn with_advice(why: ServerError) -> String {
    let advice = if why.is_port_taken() { FREE_PORTS } else { "" };
    format!("{why}{advice}")
}
