//! Runs one replica of the shop, which is in the library. With `--demo` it runs the [demo] instead.

#![allow(clippy::large_futures, reason = "each call of sqlx that may connect is above the limit")]

mod demo;

use std::io::{IsTerminal, stderr};

use anyhow::{Context, Result};
use clap::Parser;
use own_database::serve;
use tracing_subscriber::EnvFilter;

/// Runs one replica of a shop on PORT (3000), with its tables at DATABASE_URL.
///
/// Without that variable it starts a private PostgreSQL, whose data ends with the program.
#[derive(Parser)]
#[command(
    after_help = "`own-database help` lists the commands for operators, such as `dashboard`."
)]
struct Options {
    /// Kill two replicas and a private PostgreSQL under load, then count rows and sagas
    #[arg(long)]
    demo: bool,
    /// Exit when standard input closes
    #[arg(long, hide = true)]
    with_parent: bool,
}

#[tokio::main]
async fn main() -> Result<()> {
    // If the arguments name a command for operators, such as `dashboard`, this runs it and exits.
    catga_cli::run_operator_command().await;
    let options = Options::parse();
    if options.demo {
        return Box::pin(demo::run()).await;
    }
    if options.with_parent {
        catga_fleet::end_with_parent()?;
    }

    start_logging();
    let port = variable("PORT").map_or(Ok(3000), |port| port.parse()).context("PORT is invalid")?;
    if let Some(url) = variable("DATABASE_URL") {
        let dir = variable("DATA_DIR").unwrap_or_else(|| format!("data/own-database/{port}"));
        return Box::pin(serve(&url, port, dir.into())).await;
    }

    // Without DATABASE_URL, both the database and the data directory are temporary.
    let postgres = catga_servers::Postgres::start(&["fsync=on"])
        .context("DATABASE_URL is not set, and no private PostgreSQL starts")?;
    let dir = tempfile::tempdir()?;
    tracing::info!("started a private PostgreSQL: DATABASE_URL={}", postgres.url());
    Box::pin(serve(&postgres.url(), port, dir.path().into())).await
}

/// The shop sets up its own logging, and Catga logs through the same `tracing` subscriber.
fn start_logging() {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| "info".into());
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(stderr)
        .with_ansi(stderr().is_terminal())
        .init();
}

/// Returns an environment variable without the blanks around it. An empty variable counts as unset.
fn variable(name: &str) -> Option<String> {
    let value = std::env::var(name).ok()?;
    let value = value.trim();
    if value.is_empty() { None } else { Some(value.to_owned()) }
}
