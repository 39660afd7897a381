//! The demo of `--demo`: kills the leader and the bank while sagas run, and then counts money and stock.
//!
//! [`customer`] places the orders and records their answers, [`requests`] repeats each request until it is answered,
//! and [`audit`] compares the processes with the recorded answers.

mod audit;
mod customer;
mod requests;

use std::cell::RefCell;
use std::io::{Write, stdout};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use catga::host::StopSignals;
use catga_cli::client::{Call, Client};
use catga_fleet::{Server, free_port};
use futures_util::future::try_join_all;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::sync::RwLock;
use tokio::time::sleep;

use self::customer::{Case, Customer, Ledger};
use crate::processes::{PORTS, Processes};
use crate::warehouse::Deliver;

/// The only article in the warehouse.
const SKU: &str = "cup";
/// The pieces in stock at the start.
const STOCK: u32 = 1_000_000_000;

/// The longest wait for an answer, and for the last compensations.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Runs the demo on free ports, in a temporary directory that is kept if it fails.
pub(crate) async fn run(kills: u16, clients: u16) -> Result<()> {
    allow_connections(clients)?;
    let mut signals = StopSignals::listen()?;
    let dir = tempfile::Builder::new().prefix("order-saga-").tempdir()?;
    let result = tokio::select! {
        result = Box::pin(run_in(dir.path(), kills, clients)) => result,
        () = signals.next() => bail!("the demo was interrupted"),
    };
    result
        .with_context(|| format!("the demo failed; data and logs are in {}", dir.keep().display()))
}

/// Raises the open file limit, which the processes inherit. A node accepts connections up to half of the limit, and
/// calls the bank and the warehouse for each connection.
fn allow_connections(clients: u16) -> Result<()> {
    let needed = 6 * u64::from(clients) + 256;
    let limit = getrlimit(Resource::Nofile);
    if limit.current.is_some_and(|current| current < needed) {
        ensure!(
            limit.maximum.is_none_or(|maximum| maximum >= needed),
            "{clients} clients need {needed} open files, and `ulimit -Hn` allows fewer; use fewer clients"
        );
        setrlimit(Resource::Nofile, Rlimit { current: Some(needed), ..limit })?;
    }
    Ok(())
}

/// Starts the processes in `dir`, kills them while the clients order, and runs the audit.
async fn run_in(dir: &Path, kills: u16, clients: u16) -> Result<()> {
    writeln!(stdout(), "Three nodes take orders. Clients: {clients} by card, 2 on account.\n")?;
    let mut processes = Processes::start(dir, free_port(PORTS.into())).await?;
    let delivery = Call::post("/deliveries", &Deliver { sku: SKU.into(), pieces: STOCK });
    let mut warehouse = Client::new(vec![processes.warehouse.address()]);
    requests::expect(&mut warehouse, &delivery.keyed("first"), None).await?;

    let ledger = RefCell::default();
    let nodes = processes.shop.addresses();
    let customer = || Customer::new(nodes.clone(), &ledger);
    // This is order 1. The case `NumberTaken` tries to use its number again.
    customer().order(Case::Placed).await?;

    let by_card = (0..clients).map(|_| Case::BY_CARD);
    let on_account = [&[Case::PaidInTime][..], &[Case::NeverPaid]];
    let cases_of_clients = by_card.chain(on_account);
    // While this is locked for writing, the clients begin no new orders.
    let door = RwLock::new(());
    let customers = try_join_all(cases_of_clients.map(|cases| customer().run(cases, &door)));
    let ordered = tokio::try_join!(customers, kill_in_turn(&mut processes, kills, &ledger, &door));

    // If a process has exited, report that first, since it is the cause of any error of the clients.
    processes.all().try_for_each(Server::check_running)?;
    ordered?;
    audit::run(&processes, &ledger.take()).await
}

/// Kills the leader and the bank in turn, `kills` times each, and then stops the clients.
///
/// `door` holds new orders back until the killed process runs again. Otherwise the clients would use all CPU time, and
/// on a small machine the demo would take several times as long.
async fn kill_in_turn(
    processes: &mut Processes,
    kills: u16,
    ledger: &RefCell<Ledger>,
    door: &RwLock<()>,
) -> Result<()> {
    let pause = || sleep(Duration::from_millis(fastrand::u64(300..600)));
    let mut recoveries = Vec::new();
    for _ in 0..kills {
        pause().await;
        let (leader, _term) = processes.shop.leader().await?;
        let leader = processes.shop.server_mut(leader);
        let closed = door.write().await;
        leader.kill()?;
        // The killed leader stays down, so that another node must continue its sagas.
        let killed = format!("the leader {}", leader.options().node);
        recoveries.push(report_recovery(&killed, ledger).await?);
        leader.spawn()?;
        leader.wait_until_ready().await?;
        drop(closed);

        pause().await;
        let _closed = door.write().await;
        processes.bank.kill()?;
        processes.bank.spawn()?;
        report_recovery("the bank", ledger).await?;
        processes.bank.wait_until_ready().await?;
    }
    ledger.borrow_mut().is_closed = true;

    recoveries.sort_by(f64::total_cmp);
    let median = recoveries[recoveries.len() / 2];
    let longest = recoveries[recoveries.len() - 1];
    let quick = recoveries.iter().filter(|seconds| **seconds <= 1.0).count();
    let times = format!("median {median:.2} s, longest {longest:.2} s");
    Ok(writeln!(stdout(), "\n  {quick} of {kills} kills of the leader took at most 1 s: {times}")?)
}

/// Waits until the orders by card that are under way have their answers. Prints and returns the seconds that this took.
async fn report_recovery(killed: &str, ledger: &RefCell<Ledger>) -> Result<f64> {
    let since = Instant::now();
    let running = ledger.borrow().running.clone();
    while !ledger.borrow().running.is_disjoint(&running) {
        sleep(Duration::from_millis(2)).await;
    }

    let count = running.len();
    let seconds = since.elapsed().as_secs_f64();
    let recovery = format!("all {count} orders under way were answered after {seconds:.2} s");
    writeln!(stdout(), "  kill -9 of {killed:<17} {recovery}")?;
    Ok(seconds)
}
