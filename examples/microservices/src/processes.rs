//! Runs the four applications and a NATS server on this machine. A process that the user kills is restarted.

use std::io::{Write, stdout};
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use catga::host::StopSignals;
use catga_fleet::{Server, ServerOptions, Servers};
use catga_servers::Nats;
use tokio::time::sleep;

use crate::role::Role;

/// How long a killed process stays down, so that the user can see orders time out.
const RESTART_DELAY: Duration = Duration::from_secs(10);

/// The processes, which are killed when this is dropped.
pub(crate) struct Processes {
    pub(crate) applications: Servers,
    pub(crate) nats: Nats,
}

impl Processes {
    /// Starts a node for each entry of `roles`, on consecutive ports from `first_port`, and waits until all are ready.
    ///
    /// The nodes of a role that is listed several times form a cluster. Each node gets the environment `variables`.
    pub(crate) async fn start(
        nats: Nats,
        dir: &Path,
        roles: &[Role],
        first_port: u16,
        variables: &[(&'static str, String)],
    ) -> Result<Self> {
        let program = std::env::current_exe()?;
        let mut applications = Vec::new();
        let nodes = || roles.iter().copied().zip(first_port..=u16::MAX);
        for (role, port) in nodes() {
            // Check that the port is free. Otherwise the program on it would be mistaken for the application.
            TcpListener::bind((Ipv4Addr::LOCALHOST, port)).with_context(|| {
                format!("cannot listen on port {port}; choose others with --port, and for a second run also --dir")
            })?;

            // The nodes of a cluster are named `inventory`, `inventory-2` and so on.
            let member_ports: Vec<u16> = nodes()
                .filter(|(other_role, _)| *other_role == role)
                .map(|(_, member_port)| member_port)
                .collect();
            let name = match member_ports.iter().filter(|member_port| **member_port <= port).count()
            {
                1 => role.application().to_owned(),
                number => format!("{}-{number}", role.application()),
            };

            let mut options = ServerOptions::new(&program, dir.join(&name))
                .node(&name)
                .verbose()
                .arguments(["--role", role.argument()])
                .variable("Nats__Url", nats.url())
                .variable("OTEL_SERVICE_NAME", role.application());
            if member_ports.len() > 1 {
                let members: Vec<_> =
                    member_ports.iter().map(|port| format!("http://127.0.0.1:{port}")).collect();
                options = options.variable("CLUSTER_MEMBERS", members.join(","));
            }
            options.variables.extend_from_slice(variables);
            applications.push(Server::standalone(options, port));
        }

        let mut applications = Servers::from_vec(applications);
        applications.spawn()?;
        applications.wait_until_ready().await?;
        Ok(Self { applications, nats })
    }

    /// Returns the first node of the application that `role` belongs to.
    pub(crate) fn first_node(&mut self, role: Role) -> &mut Server {
        let mut all = self.applications.all_mut().iter_mut();
        all.find(|server| is_node_of(server, role)).expect("each application is started")
    }

    /// Stops the running release of an application, and starts the release `role` with the same data and port.
    pub(crate) async fn deploy(&mut self, role: Role) -> Result<()> {
        let server = self.first_node(role);
        server.stop().await?;
        let options = server.options().clone().arguments(["--role", role.argument()]);
        *server = Server::standalone(options, server.address().port());
        server.spawn()?;
        server.wait_until_ready().await?;
        Ok(())
    }

    /// Restarts each process that was killed. Returns an error once an application exits on its own.
    async fn supervise(&mut self) -> Result<()> {
        loop {
            for server in self.applications.all_mut() {
                // A failed rotation only lets the log grow, so it is ignored.
                let _ = server.rotate_log();
                let Err(exit) = server.check_running() else { continue };
                let Some(name) = exit.killed() else { return Err(exit.into()) };
                // Reaps the process, so that a shutdown in the meantime does not report it.
                server.kill()?;
                wait_for_restart(name).await?;
                server.spawn()?;
                describe(server)?;
            }
            if self.nats.pid().is_none() {
                wait_for_restart("NATS").await?;
                self.nats.restart()?;
                describe_nats(&mut self.nats)?;
            }
            sleep(Duration::from_millis(100)).await;
        }
    }
}

/// True if `server` is a node of the application that `role` belongs to.
pub(crate) fn is_node_of(server: &Server, role: Role) -> bool {
    server.options().node.starts_with(role.application())
}

/// Starts a private NATS server. Calls need no JetStream, since the applications keep their own journals.
pub(crate) fn start_nats() -> Result<Nats> {
    Nats::start("jetstream: false")
}

/// Runs the processes until a stop signal arrives, and then lets them finish their work and stop.
pub(crate) async fn run(dir: &Path, port: u16) -> Result<()> {
    let nats = start_nats()?;
    writeln!(stdout(), "Starting; the data and the logs are in {}.\n", dir.display())?;
    let mut processes = Processes::start(nats, dir, &Role::APPLICATIONS, port, &[]).await?;
    let mut signals = StopSignals::listen()?;
    processes.applications.all().iter().try_for_each(describe)?;
    describe_nats(&mut processes.nats)?;
    writeln!(stdout(), "\nEach has its API at /swagger-ui. Try `kill -9`; Ctrl-C stops all.")?;
    tokio::select! {
        failed = processes.supervise() => failed?,
        () = signals.next() => {}
    }

    writeln!(stdout(), "Draining; a second signal kills the processes.")?;
    tokio::select! {
        stopped = processes.applications.stop() => Ok(stopped?),
        () = signals.next() => bail!("the processes were killed before they had drained"),
    }
}

async fn wait_for_restart(name: &str) -> Result<()> {
    writeln!(stdout(), "{name} was killed, and restarts in {RESTART_DELAY:?}.")?;
    sleep(RESTART_DELAY).await;
    Ok(())
}

/// Prints the name, the address and the process id of `server`.
fn describe(server: &Server) -> Result<()> {
    let name = &server.options().node;
    let pid = server.pid().unwrap_or_default();
    Ok(writeln!(stdout(), "  {name:<14} http://{}  process {pid}", server.address())?)
}

fn describe_nats(nats: &mut Nats) -> Result<()> {
    let pid = nats.pid().unwrap_or_default();
    Ok(writeln!(stdout(), "  {:<14} {}  process {pid}", "NATS", nats.url())?)
}
