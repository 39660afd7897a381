//! An example: a shop that places orders by sagas, which call a bank and a warehouse.
//!
//! - [`shop`] has the sagas. Begin there.
//! - [`bank`] and [`warehouse`] are the external systems that the sagas call over HTTP.
//! - [`role`] runs one process: a node of the shop, the bank or the warehouse.
//! - [`processes`] starts all five processes on this machine.
//! - [`traffic`] places orders, so that the dashboard has something to show.
//! - [`demo`] kills processes while sagas run, and then counts money and stock.

mod bank;
mod demo;
mod processes;
mod role;
mod shop;
mod traffic;
mod warehouse;

use std::path::PathBuf;

use anyhow::{Result, anyhow};
use catga_cli::Program;
use clap::{Parser, value_parser};

use crate::role::Role;

/// Runs a shop on three nodes, a bank and a warehouse, each in a process of its own.
#[derive(Parser)]
#[command(after_help = "`order-saga help` lists the commands for operators, such as `sagas`.")]
struct Options {
    /// The first of five ports: three nodes, the bank, the warehouse
    #[arg(long, default_value_t = 5001, value_parser = value_parser!(u16).range(1..=65_531))]
    port: u16,
    /// The directory for the data and the logs
    #[arg(long, default_value = "data/order-saga")]
    dir: PathBuf,
    #[command(flatten)]
    traffic: traffic::Options,
    /// Kill the leader and the bank while sagas run, then count money and stock
    #[arg(long, conflicts_with_all = ["port", "dir"])]
    demo: bool,
    /// How often the demo kills the leader and the bank
    #[arg(long, value_name = "N", default_value_t = 3, requires = "demo")]
    #[arg(conflicts_with_all = ["port", "dir", "role"])]
    #[arg(value_parser = value_parser!(u16).range(1..))]
    kills: u16,
    /// How many clients of the demo order by card at once
    #[arg(long, value_name = "N", default_value_t = 32, requires = "demo")]
    #[arg(conflicts_with_all = ["port", "dir", "role"])]
    #[arg(value_parser = value_parser!(u16).range(1..=2_000))]
    clients: u16,
    /// Run only this process. It reads PORT and DATA_DIR; the shop also NODE_ID, CLUSTER_MEMBERS, BANK
    /// and WAREHOUSE
    #[arg(long, ignore_case = true, conflicts_with_all = ["port", "dir", "demo"])]
    role: Option<Role>,
    /// Exit when standard input closes
    #[arg(long, hide = true)]
    with_parent: bool,
}

/// mimalloc is faster than the system's allocator, which also keeps tens of megabytes that a busy node has freed. Debug
/// builds leave mimalloc out, because it is slower when not optimized.
#[cfg(not(debug_assertions))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

// Otherwise cargo reports the dependency as unused.
#[cfg(debug_assertions)]
use mimalloc as _;

#[tokio::main]
async fn main() -> Result<()> {
    // If the arguments name a command for operators, this runs it and exits. `rehearsing` gives `check` the
    // services, since this `main` starts several processes.
    Program::from_env().rehearsing(role::shop).run_operator_command().await;

    let options = Options::parse();
    if options.with_parent {
        catga_fleet::end_with_parent()?;
    }
    match options.role {
        Some(role) => Box::pin(role::serve(role)).await.map_err(|error| anyhow!("{error}")),
        None if options.demo => demo::run(options.kills, options.clients).await,
        None => Box::pin(processes::run(&options.dir, options.port, options.traffic)).await,
    }
}
