//! The demo of `--demo`: clients move money between accounts while nodes are killed. At the end, each account must have
//! the cents that the answers to the clients imply.
#![expect(clippy::print_stdout, reason = "the report is the output of the demo")]

use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use catga::host::Backoff;
use catga_cli::client::{Answer, Call, Client};
use catga_fleet::{ServerOptions, Servers, free_port};
use futures_util::future::try_join_all;
use tokio::time::{sleep, timeout};

use crate::accounts::{Open, Transfer};
use crate::shards::Total;

const SHARDS: usize = 4;
const ACCOUNTS: u32 = 20;
/// The first deposit of each account.
const FIRST_CENTS: u32 = 10_000;
const CLIENTS: usize = 8;
/// The longest wait for an answer or for a condition.
const TIMEOUT: Duration = Duration::from_secs(90);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(200));

/// The state that all clients share. They run in one task, so cells are enough.
#[derive(Default)]
struct Clients {
    /// The addresses of the nodes of each shard.
    nodes: Vec<Vec<SocketAddr>>,
    /// What the acknowledged transfers have added to each account.
    changes: RefCell<[i64; ACCOUNTS as usize]>,
    /// The number of acknowledged transfers.
    done: Cell<usize>,
    /// The number of rejected transfers.
    rejected: Cell<usize>,
    /// Tells the clients to stop.
    is_over: Cell<bool>,
}

/// Runs the demo in a temporary directory, with `nodes` nodes in each shard.
pub(crate) async fn run(nodes: usize) -> Result<ExitCode> {
    // The nodes inherit the environment, in which these variables would name real shards or backups.
    let mut names = std::env::vars_os().map(|(name, _)| name.to_string_lossy().to_uppercase());
    if let Some(name) = names.find(|name| name.contains("SHARDS__") || name.contains("BACKUP_")) {
        bail!("the demo starts shards of its own: unset {name}");
    }

    let dir = tempfile::tempdir()?;
    let mut shards = start(dir.path(), nodes).await?;
    println!("{SHARDS} shards run in {} processes.", SHARDS * nodes);

    let clients =
        Clients { nodes: shards.iter().map(Servers::addresses).collect(), ..Clients::default() };
    for account in 0..ACCOUNTS {
        let open = Call::post("/accounts", &Open { account, cents: FIRST_CENTS });
        let answer = clients.send(0, &open.keyed(format!("open-{account}"))).await?;
        ensure!(answer.status.is_success(), "account {account} was not opened: {answer:?}");
    }

    let transfers = try_join_all((0..CLIENTS).map(|_| clients.transfer_until_over()));
    tokio::try_join!(transfers, kill_nodes(&mut shards, &clients))?;
    println!(
        "{} transfers were made and {} rejected, each sent to two shards.",
        clients.done.get(),
        clients.rejected.get()
    );

    // A saga answers before its compensation has run, so the first audit may come too early.
    wait_until(async || clients.audit().await).await?;
    println!("Passed: each account has its cents, and all have {}.", ACCOUNTS * FIRST_CENTS);
    Ok(ExitCode::SUCCESS)
}

/// Starts the processes as `--shards 4` does, but does not restart one that is killed. Returns the nodes of each shard.
async fn start(dir: &Path, nodes: usize) -> Result<Vec<Servers>> {
    let port = free_port(SHARDS * nodes);
    // The nodes get an empty file of settings, because the one in the working directory may name real data.
    let settings = dir.join("catga.toml");
    std::fs::write(&settings, "")?;
    let secret = format!("{:016x}", getrandom::u64().map_err(|error| anyhow!("{error}"))?);

    let mut shards = Vec::new();
    for shard in 0..SHARDS {
        let arguments = format!("--shards {SHARDS} --shard {shard} --nodes {nodes} --port {port}");
        let program = std::env::current_exe()?;
        let options = ServerOptions::cluster_of(nodes, program, &dir.join(shard.to_string()));
        let options = options.into_iter().map(|node| {
            node.arguments(arguments.split(' '))
                .variable("SHARDS__SECRET", &secret)
                .variable("CATGA_CONFIG", settings.to_string_lossy())
        });
        let first_port = port + u16::try_from(shard * nodes)?;
        shards.push(Servers::new(options.collect(), first_port));
        shards[shard].spawn()?;
    }

    for shard in &mut shards {
        shard.wait_until_ready().await?;
    }
    Ok(shards)
}

/// Kills the leaders of two shards and then all nodes of a third, and restarts them. Then it stops the clients.
async fn kill_nodes(shards: &mut [Servers], clients: &Clients) -> Result<()> {
    for (number, shard) in shards.iter_mut().enumerate().take(2) {
        clients.wait_for_progress().await?;
        let (leader, _term) = shard.leader().await?;
        shard.kill(&[leader])?;
        println!("kill -9 of the leader of accounts-{number}");
        shard.server_mut(leader).spawn()?;
        shard.wait_until_ready().await?;
    }

    clients.wait_for_progress().await?;
    let shard = &mut shards[2];
    shard.kill(&Vec::from_iter(0..shard.all().len()))?;
    let missing = clients.total().await?.missing;
    println!("kill -9 of all of accounts-2; the total lacks {}", missing.join(" and "));
    ensure!(
        missing.iter().any(|name| name == "accounts-2"),
        "the total hides a shard that is down"
    );
    shard.spawn()?;
    shard.wait_until_ready().await?;

    clients.wait_for_progress().await?;
    clients.is_over.set(true);
    Ok(())
}

impl Clients {
    /// Runs one client, which makes random transfers and records their answers.
    async fn transfer_until_over(&self) -> Result<()> {
        while !self.is_over.get() {
            let from = fastrand::u32(..ACCOUNTS);
            // The last two receivers do not exist, so their transfers are compensated.
            let to = fastrand::u32(..ACCOUNTS + 2);
            let cents = fastrand::u32(1..3_000);
            let shard = fastrand::usize(..SHARDS);
            let call = Call::post("/transfers", &Transfer { from, to, cents })
                .keyed(fastrand::u128(..).to_string());

            // A retry at another shard has the same idempotency key, so it must get the same status and move no money.
            let answer = self.send(shard, &call).await?;
            let retry = self.send(shard + 1, &call).await?;
            ensure!(answer.status == retry.status, "{call:?} got {answer:?}, and then {retry:?}");

            if answer.status.is_success() {
                let mut changes = self.changes.borrow_mut();
                changes[from as usize] -= i64::from(cents);
                changes[to as usize] += i64::from(cents);
                self.done.update(|done| done + 1);
            } else {
                ensure!(matches!(answer.status.as_u16(), 404 | 409), "{call:?} got {answer:?}");
                self.rejected.update(|rejected| rejected + 1);
            }
        }
        Ok(())
    }

    /// Waits until 20 more transfers are acknowledged.
    async fn wait_for_progress(&self) -> Result<()> {
        let goal = self.done.get() + 20;
        let is_reached = async || {
            ensure!(self.done.get() >= goal, "the transfers hang");
            Ok(())
        };
        wait_until(is_reached).await
    }

    /// Fails unless each account has the cents that the answers imply, and the bank has as many cents as at the start.
    async fn audit(&self) -> Result<()> {
        let changes = *self.changes.borrow();
        for (account, change) in changes.into_iter().enumerate() {
            let read = Call::get(format!("/accounts/{account}"));
            let found = self.send(account, &read).await?.json();
            let owed = i64::from(FIRST_CENTS) + change;
            ensure!(
                found == Some(owed),
                "account {account} has {found:?} cents in place of {owed}"
            );
        }

        let total = self.total().await?;
        ensure!(total.cents == i64::from(ACCOUNTS * FIRST_CENTS), "the bank has {total:?}");
        Ok(())
    }

    async fn total(&self) -> Result<Total> {
        self.send(0, &Call::get("/total")).await?.json().context("the total has failed")
    }

    /// Sends `call` to a random node of `shard`, and after each failure to a node of the next shard. The numbers of the
    /// shards wrap around.
    async fn send(&self, shard: usize, call: &Call) -> Result<Answer> {
        let shards = self.nodes.iter().cycle().skip(shard).take(SHARDS);
        let mut client = Client::new(shards.filter_map(fastrand::choice).copied().collect());
        Ok(client.send_until_answered(call, TIMEOUT, BACKOFF).await?.answer)
    }
}

/// Repeats `check` until it passes. After [`TIMEOUT`], it returns the result of one last check.
async fn wait_until(check: impl AsyncFn() -> Result<()>) -> Result<()> {
    let passed = async {
        while check().await.is_err() {
            sleep(Duration::from_millis(20)).await;
        }
    };
    if timeout(TIMEOUT, passed).await.is_ok() { Ok(()) } else { check().await }
}
