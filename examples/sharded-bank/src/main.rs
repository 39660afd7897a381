//! Starts a bank whose accounts are spread over shards: `cargo run -p sharded-bank -- --shards 4`.
//!
//! - `accounts` is an ordinary service, which knows nothing of shards.
//! - `shards` says which shard handles each message.
//! - `demo` moves money while it kills nodes, and then counts the cents.

mod accounts;
mod demo;
mod shards;

use std::process::ExitCode;

use catga::http::{Routes, get, post};
use catga::{Builder, Config};
use catga_fleet::{Launcher, Sharding};

use crate::accounts::{Account, Accounts, Balance, Open, Transfer};
use crate::shards::{AccountsApi, GetTotal, Totals, shards};

/// A bank whose accounts are spread over shards.
///
/// Each node of each shard takes any request. The API is documented at /swagger-ui.
#[derive(clap::Args)]
struct Options {
    /// Move money between four shards, kill nodes and a whole shard, and count the cents.
    #[arg(long, conflicts_with_all = ["shards", "shard", "memory", "port", "join", "tls"])]
    demo: bool,
}

fn main() -> ExitCode {
    let sharding = Sharding::of::<AccountsApi>(shards);
    let (launcher, options) = Launcher::parse_sharded_with::<Options>("sharded-bank", sharding);
    if options.demo {
        return launcher.run_instead(async |nodes, _dir| Ok(demo::run(nodes).await?));
    }
    launcher
        .configured(Config::loader().set("node.data_dir", "data/sharded-bank"))
        .services(services)
        .routes(routes)
        .run()
}

/// Adds the services that each node of each shard runs.
fn services(builder: Builder) -> Builder {
    builder
        // Lets operators export and import the events, which a move to more shards needs.
        .portable_events::<Account>()
        .service(|wiring| Accounts { balances: wiring.projection() })
        .service(|wiring| Totals { accounts: wiring.import("accounts") })
}

/// Every node serves all routes. It passes a message on if its key belongs to another shard.
fn routes() -> Routes {
    Routes::new("Bank")
        .route("/accounts", post::<Open>())
        .route("/accounts/{account}", get::<Balance>())
        .route("/transfers", post::<Transfer>())
        .route("/total", get::<GetTotal>())
}
