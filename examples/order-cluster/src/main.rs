//! Starts the order service: a cluster of three processes, one node, or the crash test.
//!
//! The service itself is in the library. `traffic` simulates customers for `--traffic`, and `welcome` has the text that
//! a local cluster prints when it is ready.

mod traffic;
mod welcome;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use catga::{Builder, Limits};
use catga_crash_test::{Demo, demo};
use catga_fleet::Launcher;
use order_cluster::feed;
use order_cluster::routes::{routes, routes_of_callers};
use order_cluster::service::{self, CLUSTER};

/// mimalloc is faster than the system's allocator, which also keeps tens of megabytes that a busy node has freed. Debug
/// builds leave mimalloc out, because it is slower when not optimized.
#[cfg(not(debug_assertions))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

// Otherwise cargo reports the dependency as unused.
#[cfg(debug_assertions)]
use mimalloc as _;

/// The order service.
///
/// By default it runs a cluster of three processes: acknowledged orders are on the disks of at least two
/// of them, and any one may fail. With NODE_ID or PORT it runs one of these nodes, and with --nodes 1 a
/// single node without a cluster. The API is documented at /swagger-ui.
#[derive(clap::Args)]
#[command(version)]
struct Options {
    /// Run a crash test: place orders, kill and restart the leader meanwhile, and count lost orders. The
    /// data is kept if DATA_DIR is set or the test fails.
    #[arg(long, conflicts_with_all = ["join", "memory", "tls"])]
    demo: bool,
    /// How often the demo kills the leader.
    #[arg(
        long, default_value_t = 3, requires = "demo",
        value_parser = clap::value_parser!(u16).range(1..=1000)
    )]
    kills: u16,
    /// The minimum number of orders that the demo places.
    #[arg(
        long, default_value_t = 20_000, requires = "demo",
        value_parser = clap::value_parser!(u32).range(100..=80_000)
    )]
    orders: u32,
    /// Place an order for each line that is appended to this file, with the JSON of POST /orders. One node at a
    /// time follows the file, so all nodes must be able to read it.
    #[arg(long, value_name = "FILE", conflicts_with = "demo")]
    feed: Option<PathBuf>,
    /// Place, read and cancel a few orders a second, for a first look at the dashboard.
    #[arg(long, conflicts_with_all = ["demo", "feed"])]
    traffic: bool,
}

fn main() -> ExitCode {
    let (launcher, options) = Launcher::parse_with::<Options>("order-cluster", CLUSTER);
    if options.demo {
        let kills = options.kills.into();
        let orders = options.orders as usize;
        return launcher.run_instead(async |nodes, dir| {
            demo(Demo { is_standalone: nodes == 1, dir, kills, orders }).await
        });
    }

    // `routes_of_callers` takes the place of `routes` if the configuration turns authentication on.
    let launcher = if let Some(file) = options.feed {
        launcher
            .services(move |builder| feed::follow(services(builder), file.clone()))
            .routes(|| feed::with_route(routes()))
            .routes_of_callers(|| feed::with_route(routes_of_callers()))
    } else if options.traffic {
        launcher
            .services(|builder| traffic::add(services(builder)))
            .routes(routes)
            .routes_of_callers(routes_of_callers)
    } else {
        launcher.services(services).routes(routes).routes_of_callers(routes_of_callers)
    };
    launcher
        .refusing("http.tokens.tenant_claim", "its customers have no tenants")
        .welcome("The order service", welcome::welcome)
        .run()
}

/// Adds the handlers and the limits that every node has.
fn services(builder: Builder) -> Builder {
    let mut limits = Limits::default();
    // A node may have no supervisor that restarts it, so it waits for a majority without a time limit.
    limits.start_wait = Duration::MAX;
    service::add(builder.limits(limits))
}
