//! The demo of `--demo-move`: moves payments out of the single program while clients place orders.
//!
//! It takes the steps of "Move a module out" in `docs/guide/microservices.md`, and then counts money and stock.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{Write, stdout};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use catga_cli::client::{Call, Client};
use catga_fleet::{Server, ServerOptions, free_port};
use catga_servers::Nats;
use futures_util::future::try_join_all;
use serde::Deserialize;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::audit::Services;
use super::customer::{Case, Customer, Ledger};
use super::{POLL_INTERVAL, TIMEOUT, audit, report_recovery, restock, send};
use crate::role::Role;

const CLIENTS: usize = 8;

/// The body of `GET /health`.
#[derive(Deserialize)]
struct Health {
    findings: Vec<Finding>,
}

/// One health warning.
#[derive(Debug, Deserialize)]
struct Finding {
    code: String,
    parameters: BTreeMap<String, String>,
}

/// Starts the single program in `dir`, moves payments out of it, and runs the audit.
pub(crate) async fn run(nats: Nats, dir: &Path) -> Result<()> {
    let program = std::env::current_exe()?;
    let port = free_port(2);
    for name in ["shop", "payments"] {
        std::fs::create_dir_all(dir.join(format!("{name}-backups")))?;
    }
    let options = |name: &str| {
        ServerOptions::new(&program, dir.join(name))
            .arguments([""; 0])
            .variable("Nats__Url", nats.url())
            .variable("BACKUP_DIR", dir.join(format!("{name}-backups")).to_string_lossy())
    };
    let mut shop = Server::standalone(options("shop"), port);
    let role = ["--role", Role::Payments.argument()];
    let mut payments = Server::standalone(options("payments").arguments(role), port + 1);

    start(&mut shop).await?;
    restock(&shop).await?;
    let ledger = RefCell::default();
    let address = shop.address();
    Customer::new(address, &ledger).order(Case::Placed, None).await?;

    writeln!(stdout(), "{CLIENTS} clients place orders in the single program.")?;
    let customers = try_join_all((0..CLIENTS).map(|_| Customer::new(address, &ledger).run()));
    tokio::try_join!(customers, move_out(&mut shop, &mut payments, &ledger))?;
    for (name, server) in [("shop", &shop), ("payments", &payments)] {
        clean_up(server).await.with_context(|| format!("{name} is not healthy"))?;
        writeln!(stdout(), "\n{name} is healthy.")?;
    }

    let services =
        Services { orders: &shop, payments: &payments, inventory: &shop, notifications: &shop };
    audit::run(services, &ledger.take()).await
}

/// Deploys the release of the shop that imports payments, and starts `payments` from a backup of the shop. Then it
/// stops the clients.
async fn move_out(
    shop: &mut Server,
    payments: &mut Server,
    ledger: &RefCell<Ledger>,
) -> Result<()> {
    sleep(Duration::from_millis(500)).await;
    // A graceful stop would let the open sagas end. A kill leaves sagas open at all of their steps, so the move must
    // deal with each.
    shop.kill()?;
    let since = Instant::now();
    let role = ["--role", Role::ShopWithoutPayments.argument()];
    *shop = Server::standalone(shop.options().clone().arguments(role), shop.address().port());
    start(shop).await?;
    writeln!(stdout(), "The release with the import runs, and orders wait for payments.")?;

    // The hand-over makes a backup, and prints its number after `--which`.
    let printed = operate_at(shop, &["imports", "hand-over", "payments"]).await?;
    let mut words = printed.split_whitespace().skip_while(|word| *word != "--which");
    let number = words.nth(1).context("the hand-over has named no backup")?;
    let backups = shop.options().dir.with_file_name("shop-backups");
    let from = backups.to_string_lossy();
    let into = payments.options().dir.to_string_lossy();
    operate(payments, &["restore", &from, "--which", number, "--name", "node1", "--into", &into])
        .await?;
    start(payments).await?;
    operate_at(payments, &["resume"]).await?;

    writeln!(stdout())?;
    report_recovery("move of payments", since, ledger).await?;
    ledger.borrow_mut().is_closed = true;
    Ok(())
}

/// Waits until `server` has no health warnings.
///
/// After the move, a journal may have the cursors of subscribers that run in the other application. The health warnings
/// name these subscribers, and this function removes them.
async fn clean_up(server: &Server) -> Result<()> {
    let since = Instant::now();
    let mut client = Client::new(vec![server.address()]);
    let mut removed = Vec::new();
    loop {
        let answer = send(&mut client, &Call::get("/health")).await?;
        let Health { findings } = answer.json().with_context(|| format!("{answer:?}"))?;
        if findings.is_empty() {
            return Ok(());
        }
        ensure!(since.elapsed() < TIMEOUT, "{findings:?}");

        let ownerless =
            findings.iter().filter(|finding| finding.code == "subscriber-without-owner");
        for name in ownerless.filter_map(|finding| finding.parameters.get("subscriber")) {
            if !removed.contains(name) {
                operate_at(server, &["subscribers", "remove", name]).await?;
                removed.push(name.clone());
            }
        }
        sleep(5 * POLL_INTERVAL).await;
    }
}

async fn start(server: &mut Server) -> Result<()> {
    server.spawn()?;
    server.wait_until_ready().await?;
    Ok(())
}

/// Runs a command for operators against the running `server`.
async fn operate_at(server: &Server, words: &[&str]) -> Result<String> {
    let url = format!("http://{}", server.address());
    operate(server, &[words, &["--at", &url]].concat()).await
}

/// Runs a command for operators, and prints and returns its output. The command gets the data directory of `server`,
/// where it finds the operator's token.
async fn operate(server: &Server, words: &[&str]) -> Result<String> {
    writeln!(stdout(), "\n$ microservices {}", words.join(" "))?;
    let mut command = Command::new(&server.options().program);
    command.args(words).env("DATA_DIR", &server.options().dir);
    let output = spawn_blocking(move || command.output()).await??;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    stdout().write_all(&output.stdout)?;
    Ok(String::from_utf8(output.stdout)?)
}
