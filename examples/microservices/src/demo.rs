//! The demo of `--demo`. It follows one order through the applications. Then it kills, freezes and upgrades them while
//! clients order, and at the end it counts money and stock.
//!
//! - [`customer`] places the orders, and records their answers.
//! - [`trace`] prints the trace of the first order.
//! - [`three_nodes`] restarts and freezes single nodes of the inventory, which is a cluster in this demo.
//! - [`upgrade`] upgrades payments.
//! - [`audit`] compares the services with the recorded answers.
//! - [`moving`] is the second demo, that of `--demo-move`.

mod audit;
mod customer;
pub(crate) mod moving;
mod three_nodes;
mod trace;
mod upgrade;

use std::cell::RefCell;
use std::io::{Write, stdout};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use catga::host::{Backoff, StopSignals};
use catga_cli::client::{Answer, Call, Client};
use catga_fleet::{Server, free_port};
use catga_servers::Nats;
use futures_util::future::try_join_all;
use microservices::contracts::inventory::Restock;
use tokio::time::sleep;

use self::audit::Services;
use self::customer::{Case, Customer, Ledger};
use self::trace::Collector;
use crate::processes::{Processes, is_node_of, start_nats};
use crate::role::Role;

/// The only article in stock.
const SKU: &str = "tea";
/// The pieces in stock at the start.
const STOCK: u32 = 1_000_000_000;

/// The longest wait for anything.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Runs `demo` on free ports, in a temporary directory that is kept if it fails.
pub(crate) async fn run(demo: impl AsyncFnOnce(Nats, &Path) -> Result<()>) -> Result<()> {
    let nats = start_nats()?;
    let mut signals = StopSignals::listen()?;
    let dir = tempfile::Builder::new().prefix("microservices-").tempdir()?;
    let result = tokio::select! {
        result = Box::pin(demo(nats, dir.path())) => result,
        () = signals.next() => bail!("the demo was interrupted"),
    };
    result
        .with_context(|| format!("the demo failed; data and logs are in {}", dir.keep().display()))
}

/// Kills and upgrades the four applications while `clients` place orders.
pub(crate) async fn run_with_kills(nats: Nats, dir: &Path, kills: u16, clients: u16) -> Result<()> {
    let collector = Collector::start().await?;
    // The inventory gets two more nodes, and so runs as a cluster of three.
    let roles = [&Role::APPLICATIONS[..], &[Role::Inventory; 2]].concat();
    let first_port = free_port(roles.len());
    let mut processes =
        Processes::start(nats, dir, &roles, first_port, &collector.variables()).await?;
    restock(processes.first_node(Role::Inventory)).await?;

    let ledger = RefCell::default();
    let orders = processes.first_node(Role::Orders).address();
    collector.follow_an_order(Customer::new(orders, &ledger)).await?;

    writeln!(stdout(), "\n{clients} clients place orders:")?;
    let customers = try_join_all((0..clients).map(|_| Customer::new(orders, &ledger).run()));
    let ordered = tokio::try_join!(customers, disturb(&mut processes, kills, &ledger));
    // If a process has exited, report that first, since it is the cause of any error of the clients.
    processes.applications.all_mut().iter_mut().try_for_each(Server::check_running)?;
    ordered?;

    // The nodes are in the order of `Role::APPLICATIONS`.
    let nodes = processes.applications.all();
    let services = Services {
        orders: &nodes[0],
        payments: &nodes[1],
        inventory: &nodes[2],
        notifications: &nodes[3],
    };
    audit::run(services, &ledger.take()).await
}

/// Gives the inventory its first stock.
async fn restock(inventory: &Server) -> Result<()> {
    let restock =
        Call::post(format!("/stock/{SKU}"), &Restock { sku: SKU.into(), quantity: STOCK });
    let mut inventory = Client::new(vec![inventory.address()]);
    let restocked = send(&mut inventory, &restock.keyed("first")).await?;
    ensure!(restocked.status.is_success(), "the inventory has answered {restocked:?}");
    Ok(())
}

/// Kills each process `kills` times, and upgrades payments after the first round. Then it stops the clients.
async fn disturb(processes: &mut Processes, kills: u16, ledger: &RefCell<Ledger>) -> Result<()> {
    // Let the clients get going, so that each kill meets orders at all of their steps.
    sleep(Duration::from_millis(500)).await;
    for round in 0..kills {
        let (mut inventory, others): (Vec<_>, Vec<_>) = processes
            .applications
            .all_mut()
            .iter_mut()
            .partition(|server| is_node_of(server, Role::Inventory));
        let kill_others = async {
            for server in others {
                kill(&mut [server], ledger).await?;
            }
            Ok(())
        };
        tokio::try_join!(Box::pin(kill_others), Box::pin(three_nodes::restart(&mut inventory)))?;
        three_nodes::freeze(&mut inventory, ledger).await?;
        kill(&mut inventory, ledger).await?;

        let since = Instant::now();
        processes.nats.kill()?;
        processes.nats.restart()?;
        report_recovery("kill -9 of NATS", since, ledger).await?;

        if round == 0 {
            let since = Instant::now();
            Box::pin(upgrade::run(processes, ledger)).await?;
            report_recovery("upgrade of payments", since, ledger).await?;
        }
    }
    ledger.borrow_mut().is_closed = true;
    Ok(())
}

/// Kills all `nodes` of one application, starts them again, and waits until orders are placed again.
async fn kill(nodes: &mut [&mut Server], ledger: &RefCell<Ledger>) -> Result<()> {
    let since = Instant::now();
    nodes.iter_mut().try_for_each(|node| node.kill())?;
    if is_node_of(nodes[0], Role::Payments) {
        // Payments stays down until an order times out. Its saga cannot know whether the charge has run, and must
        // withdraw it.
        wait_for(Case::TimedOut, ledger).await?;
    }
    nodes.iter_mut().try_for_each(|node| node.spawn())?;
    try_join_all(nodes.iter_mut().map(|node| node.wait_until_ready())).await?;
    report_recovery(&format!("kill -9 of {}", nodes[0].options().node), since, ledger).await
}

/// Waits until one more order is placed, and prints how long that took after `since`. Then it lets the clients order
/// for a moment.
async fn report_recovery(what: &str, since: Instant, ledger: &RefCell<Ledger>) -> Result<()> {
    wait_for(Case::Placed, ledger).await?;
    let seconds = since.elapsed().as_secs_f64();
    writeln!(stdout(), "  {what:<26}orders are placed again after {seconds:.1} s")?;
    sleep(Duration::from_millis(fastrand::u64(200..500))).await;
    Ok(())
}

/// Waits until one more order has ended as `case`.
async fn wait_for(case: Case, ledger: &RefCell<Ledger>) -> Result<()> {
    let count = || ledger.borrow().sum_of(case).orders;
    let since = Instant::now();
    let count_before = count();
    while count() == count_before {
        ensure!(since.elapsed() < TIMEOUT, "no order has ended as {case:?} within {TIMEOUT:?}");
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Repeats `call` until it is answered. A repeated order has the same idempotency key, so it joins the saga of the
/// first.
async fn send(client: &mut Client, call: &Call) -> Result<Answer> {
    let backoff = Backoff::new(POLL_INTERVAL, 8 * POLL_INTERVAL);
    let answered = client.send_until_answered(call, TIMEOUT, backoff).await;
    Ok(answered.map_err(|why| anyhow!("{} has not answered: {why}", client.server()))?.answer)
}
