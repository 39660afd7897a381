use std::error::Error;
use std::fmt::Write as _;
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use catga::host::StopSignals;
use catga_fleet::{ServerError, ServerOptions, Servers};

use crate::leader;
use crate::members::Members;
use crate::output::print;
use crate::settings::Settings;

/// How often the processes are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long a killed node stays down, so that the user can see the other nodes serve.
const RESTART_DELAY: Duration = Duration::from_secs(2);

/// What to do about a port that is taken.
const FREE_PORTS: &str = "\nmove all nodes to free ports, for instance with --port 6001";

/// Runs each node of a cluster in a process on this machine.
pub(crate) struct Runner {
    pub(crate) members: Members,
    /// The parent of the nodes' data directories.
    pub(crate) dir: PathBuf,
    /// The directory of the certificates, for TLS between the nodes.
    pub(crate) tls: Option<PathBuf>,
    /// What each node reads again.
    pub(crate) settings: Box<Settings>,
}

/// Runs the nodes until a signal comes or the majority is lost, and shuts them down.
pub(crate) async fn run(runner: Runner) -> Result<ExitCode, Box<dyn Error>> {
    let mut stop = StopSignals::listen()?;
    // Otherwise the nodes of another cluster there would be taken for those of this one.
    for member in runner.members.all() {
        if let Err(error) = TcpListener::bind((Ipv4Addr::LOCALHOST, member.port)) {
            let (name, port) = (member.name, member.port);
            return Err(format!("{name} cannot listen on port {port}: {error}{FREE_PORTS}").into());
        }
    }
    let count = runner.members.all().len();
    let options = ServerOptions::cluster_of(count, std::env::current_exe()?, &runner.dir);
    let options = options.into_iter().map(|options| {
        let options = options.verbose();
        match &runner.tls {
            Some(dir) => options.tls(dir),
            None => options,
        }
    });
    let options = options.collect();
    let dir = std::path::absolute(&runner.dir).unwrap_or_else(|_| runner.dir.clone());
    print(&format!("Starting {count} nodes; their data and logs are in {}.\n\n", dir.display()));
    let mut servers = Servers::new(options, runner.members.first_port());
    let failures = tokio::select! {
        failures = supervise(&mut servers, &runner) => Some(failures),
        () = stop.next() => None,
    };
    if failures.is_none() {
        print("\nDraining all nodes; a second signal kills them.\n");
        // One that was killed, and would have been restarted, is no failure.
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

/// Starts the nodes and restarts killed ones, until the cluster has lost its majority. Returns the failures.
async fn supervise(servers: &mut Servers, runner: &Runner) -> Vec<ServerError> {
    let started = async {
        servers.spawn()?;
        servers.wait_until_rest_is_ready().await
    };
    let mut failed = match started.await {
        Ok(failed) if failed.len() * 2 >= servers.all().len() => return failed,
        Ok(failed) => failed,
        Err(why) => return vec![why],
    };
    match leader::find(servers, &runner.settings).await {
        Ok(leader) => print(&welcome(runner, servers, leader)),
        Err(why) => return vec![why],
    }
    for why in &failed {
        print(&format!("\n{why}; the other nodes continue.\n"));
    }
    loop {
        if let Err(why) = check_nodes(servers, &runner.settings, &mut failed).await {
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

/// Restarts killed nodes. A node that exited on its own would do so again: it is added to `failed`.
async fn check_nodes(
    servers: &mut Servers,
    settings: &Settings,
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
    if killed.is_empty() { Ok(()) } else { restart(servers, settings, &killed).await }
}

/// Starts all killed nodes before it waits for any: they may need each other for a quorum.
async fn restart(
    servers: &mut Servers,
    settings: &Settings,
    killed: &[usize],
) -> Result<(), ServerError> {
    tokio::time::sleep(RESTART_DELAY).await;
    // Without a quorum there is no leader.
    let found = tokio::time::timeout(RESTART_DELAY, leader::find(servers, settings)).await;
    if let Ok(Ok(Some(leader))) = found {
        print(&format!("{} is the leader.\n", servers.all()[leader].options().node));
    }
    for number in killed {
        let server = servers.server_mut(*number);
        server.spawn()?;
        print(&format!("{} is restarting.\n", server.options().node));
    }
    for number in killed {
        let server = servers.server_mut(*number);
        match server.wait_until_ready().await {
            Ok(_) => {
                let (node, pid) = (&server.options().node, server.pid().unwrap_or_default());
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
    let advice = match why.is_port_taken() {
        true => FREE_PORTS,
        false => "",
    };
    format!("{why}{advice}")
}

fn welcome(runner: &Runner, servers: &Servers, leader: Option<usize>) -> String {
    let (scheme, curl_scheme) =
        if runner.settings.has_https() { ("https", "https://") } else { ("http", "") };
    let members = runner.members.all();
    let count = members.len();
    let mut text = format!("The order service is running: {count} processes form one cluster.\n\n");
    for (number, member) in members.iter().enumerate() {
        let role = if Some(number) == leader { "   leader" } else { "" };
        let state = match servers.all()[number].pid() {
            Some(pid) => format!("process {pid}{role}"),
            None => "has exited".to_owned(),
        };
        // Writing to a string cannot fail.
        let _ = writeln!(text, "  {}  {scheme}://localhost:{}   {state}", member.name, member.port);
    }
    let port = |number: usize| members[number].port;
    let (one, two, three) = (port(0), port(1), port(count - 1));
    let dir = std::path::absolute(&runner.dir).unwrap_or_else(|_| runner.dir.clone());
    let dir: &Path = &dir;
    let _ = write!(
        text,
        r#"
  the API        {scheme}://localhost:{one}/swagger-ui
  data and logs  {dir}/node1, {dir}/node1.log and so on

Place an order at one node, read it at another, and look up the leader:

  curl -i {curl_scheme}localhost:{one}/orders -H 'Content-Type: application/json' -H 'Idempotency-Key: a-1' \
       -d '{{"productId": "PROD-001", "quantity": 2, "customerId": "ann"}}'
  curl {curl_scheme}localhost:{two}/orders/customer/ann -H 'Catga-Read: linearizable'
  curl {curl_scheme}localhost:{three}/cluster/status

Kill the leader with `kill -9` and its process id: the other nodes continue, and it is restarted.
If a node exits on its own, its error is printed here, and the other nodes continue without it.
Ctrl-C drains and stops all nodes.
"#,
        dir = dir.display()
    );
    if runner.settings.has_callers() {
        text.push_str(
            "The settings have callers: send a token or an API key with each request, and no `customerId`.\n",
        );
    }
    text
}
