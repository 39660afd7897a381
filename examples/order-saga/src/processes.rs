//! Runs all five processes on this machine: three nodes of the shop, the bank and the warehouse. A process that the
//! user kills is restarted.

use std::io::{Write, stdout};
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use catga::host::StopSignals;
use catga_fleet::{Server, ServerOptions, Servers, StatusAccess, dashboard_line};
use tokio::time::sleep;

use crate::traffic::{self, Traffic};

/// The number of consecutive ports that the processes use.
pub(crate) const PORTS: u16 = 5;

/// How long a killed process stays down, so that the user can see the sagas wait.
const RESTART_DELAY: Duration = Duration::from_secs(5);

/// The processes, which are killed when this is dropped.
pub(crate) struct Processes {
    pub(crate) shop: Servers,
    pub(crate) bank: Server,
    pub(crate) warehouse: Server,
}

impl Processes {
    /// Starts the processes on consecutive ports from `first_port`, and waits until they are ready.
    pub(crate) async fn start(dir: &Path, first_port: u16) -> Result<Self> {
        check_ports(first_port)?;

        let program = std::env::current_exe()?;
        let options = |name: &str, role: &str| {
            ServerOptions::new(&program, dir.join(name)).node(name).arguments(["--role", role])
        };
        let mut bank = Server::standalone(options("bank", "bank"), first_port + 3);
        let mut warehouse = Server::standalone(options("warehouse", "warehouse"), first_port + 4);
        let members = [0, 1, 2].map(|number| format!("http://localhost:{}", first_port + number));
        let nodes = ["node1", "node2", "node3"].map(|name| {
            options(name, "shop")
                .variable("CLUSTER_MEMBERS", members.join(","))
                .variable("BANK", bank.address().to_string())
                .variable("WAREHOUSE", warehouse.address().to_string())
        });
        let mut shop = Servers::new(nodes.into(), first_port);
        if let Some(dir) = shop.dirs_in_use().await.first() {
            bail!(
                "{} is in use by another process; choose another directory with --dir",
                dir.display()
            );
        }

        bank.spawn()?;
        warehouse.spawn()?;
        shop.spawn()?;
        bank.wait_until_ready().await?;
        warehouse.wait_until_ready().await?;
        shop.wait_until_ready().await?;
        Ok(Self { shop, bank, warehouse })
    }

    pub(crate) fn all(&mut self) -> impl Iterator<Item = &mut Server> {
        self.shop.all_mut().iter_mut().chain([&mut self.bank, &mut self.warehouse])
    }

    /// Restarts each process that was killed. Returns an error once a process exits on its own.
    async fn supervise(&mut self) -> Result<()> {
        loop {
            for server in self.all() {
                // A failed rotation only lets the log grow, so it is ignored.
                let _ = server.rotate_log();
                let Err(exit) = server.check_running() else { continue };
                let Some(name) = exit.killed() else { return Err(exit.into()) };
                writeln!(stdout(), "{name} was killed, and restarts in {RESTART_DELAY:?}.")?;
                // Reaps the process, so that a shutdown in the meantime does not report it.
                server.kill()?;
                sleep(RESTART_DELAY).await;
                server.spawn()?;
                describe(server)?;
            }
            sleep(Duration::from_millis(100)).await;
        }
    }
}

/// Fails if one of the ports is in use. Otherwise the program on that port would be mistaken for one of the processes.
fn check_ports(first_port: u16) -> Result<()> {
    for port in (0..PORTS).map(|number| first_port + number) {
        TcpListener::bind((Ipv4Addr::LOCALHOST, port)).with_context(|| {
            format!(
                "cannot listen on port {port}; choose others with --port, \
                 and for a second run also --dir"
            )
        })?;
    }
    Ok(())
}

/// Runs the processes until a stop signal arrives, and then lets them finish their work and stop.
pub(crate) async fn run(dir: &Path, port: u16, traffic: traffic::Options) -> Result<()> {
    writeln!(stdout(), "Starting; the data and the logs are in {}.\n", dir.display())?;
    let mut processes = Processes::start(dir, port).await?;
    let mut signals = StopSignals::listen()?;
    processes.all().try_for_each(|server| describe(server))?;
    let dashboard = dashboard_line(&processes.shop.all()[0], &StatusAccess::Open).await;
    writeln!(
        stdout(),
        "\n{dashboard}\nEach has its API at /swagger-ui. Try `kill -9`; Ctrl-C stops all."
    )?;

    let traffic = Traffic::new(traffic, &processes, dir);
    tokio::select! {
        failed = processes.supervise() => failed?,
        failed = traffic.run() => failed?,
        () = signals.next() => {}
    }

    writeln!(stdout(), "Draining; a second signal kills the processes.")?;
    let stop = async {
        // Stop the shop first, since its running steps call the bank and the warehouse.
        processes.shop.stop().await?;
        processes.bank.stop().await?;
        processes.warehouse.stop().await
    };
    tokio::select! {
        stopped = stop => Ok(stopped?),
        () = signals.next() => bail!("the processes were killed before they had drained"),
    }
}

/// Prints the name, the address and the process id of `server`.
fn describe(server: &Server) -> Result<()> {
    let name = &server.options().node;
    let pid = server.pid().unwrap_or_default();
    Ok(writeln!(stdout(), "  {name:<10} http://{}  process {pid}", server.address())?)
}
