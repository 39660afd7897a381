//! An example: four services, as one program or as four applications over NATS. The services are in the library, and
//! this program starts them.
//!
//! - [`role`] runs one process: the whole shop, or one application.
//! - [`processes`] starts the four applications and NATS on this machine.
//! - [`demo`] disturbs them while clients order, and then counts money and stock.

mod demo;
mod processes;
mod role;

use std::path::PathBuf;

use anyhow::{Result, anyhow};
use clap::{Parser, value_parser};

use crate::role::Role;

/// Runs orders, payments, inventory and notifications as one program. It reads PORT and DATA_DIR.
#[derive(Parser)]
#[command(after_help = "`microservices help` lists the commands for operators, such as `sagas`.")]
struct Options {
    /// Run them as four applications, each in a process of its own, with a private NATS server
    #[arg(long, group = "mode")]
    split: bool,
    /// The first of the four ports of --split [default: 5001]
    #[arg(long, requires = "split", conflicts_with_all = ["demo", "role"])]
    #[arg(value_parser = value_parser!(u16).range(1..=65_532))]
    port: Option<u16>,
    /// The directory for the data and the logs of --split [default: data/microservices]
    #[arg(long, requires = "split", conflicts_with_all = ["demo", "role"])]
    dir: Option<PathBuf>,
    /// Kill each application and NATS under load, upgrade payments, freeze nodes, then count money and stock
    #[arg(long, group = "mode")]
    demo: bool,
    /// How often the demo kills each process [default: 2]
    #[arg(long, value_name = "N", requires = "demo", conflicts_with_all = ["split", "role"])]
    #[arg(value_parser = value_parser!(u16).range(1..))]
    kills: Option<u16>,
    /// How many clients of the demo order at once [default: 32]
    #[arg(long, value_name = "N", requires = "demo", conflicts_with_all = ["split", "role"])]
    #[arg(value_parser = value_parser!(u16).range(1..=256))]
    clients: Option<u16>,
    /// Move payments out of the single program under load, then count money and stock
    #[arg(long, group = "mode", conflicts_with_all = ["port", "dir", "kills", "clients"])]
    demo_move: bool,
    /// Run only this application. It reads PORT, DATA_DIR and Nats__Url
    #[arg(long, ignore_case = true, group = "mode")]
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
    // If the arguments name a command for operators, such as `sagas`, this runs it and exits.
    catga_cli::run_operator_command().await;

    let options = Options::parse();
    if options.with_parent {
        catga_fleet::end_with_parent()?;
    }
    if options.demo {
        let kills = options.kills.unwrap_or(2);
        let clients = options.clients.unwrap_or(32);
        demo::run(async |nats, dir| demo::run_with_kills(nats, dir, kills, clients).await).await
    } else if options.demo_move {
        demo::run(demo::moving::run).await
    } else if options.split {
        let dir = options.dir.unwrap_or_else(|| role::DEFAULT_DATA_DIR.into());
        processes::run(&dir, options.port.unwrap_or(5001)).await
    } else {
        Box::pin(role::serve(options.role)).await.map_err(|error| anyhow!("{error}"))
    }
}
