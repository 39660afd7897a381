//! Orders per second, compared with plain writes.

use std::cell::RefCell;
use std::time::Duration;

use anyhow::{Context, Result};
use harness::{Goal, Measurement, Options, Report, load, take_turns};
use tokio::runtime::Runtime;

use super::bare::BareClient;
use super::servers::Store;
use crate::process_cluster::{Load, ProcessCluster, Workload};

const CLIENTS: [usize; 3] = [1, 64, 256];

const CATGA: &str = "catga";
const BARE: &str = "bare";

/// The least ratio of orders to plain writes, for each of [`CLIENTS`].
fn goals(store: Store) -> [f64; 3] {
    match store {
        Store::JetStream => [0.7, 2.0, 3.0],
        Store::Postgres | Store::Redis => [0.8, 4.0, 8.0],
        // A write takes a second round trip, for the floor.
        Store::Mongo => [0.5, 1.0, 1.0],
    }
}

/// Adds the rows and the goals of `store`. Both subjects alternate on the same servers.
pub(super) fn measure(options: &Options, store: Store, report: &mut Report) -> Result<()> {
    let case = format!("write/{}", store.name());
    let wanted = CLIENTS.into_iter().filter(|clients| options.wants_case(&case, Some(*clients)));
    let Some(most) = wanted.max().filter(|_| options.wants(CATGA) || options.wants(BARE)) else {
        return Ok(());
    };
    let (servers, runtime) = (store.start()?, &Runtime::new()?);
    let cluster = &RefCell::new(ProcessCluster::start_on(servers.backend())?);
    let bare = runtime.block_on(BareClient::connect(&servers, most));
    let bare = &bare.with_context(|| format!("cannot connect to {}", store.name()))?;
    let ms = options.pick(400, 1500);
    let measurements = CLIENTS.into_iter().flat_map(|clients| {
        let measurement = |subject, round| Measurement {
            case: case.clone(),
            subject,
            settings: store.settings(),
            clients: Some(clients),
            round,
        };
        let orders = move || {
            let mut cluster = cluster.borrow_mut();
            let leader = cluster.leader()?;
            cluster.load(leader, Load { work: Workload::Write, clients, ms })
        };
        let writes =
            move || runtime.block_on(load::run(&bare[..clients], Duration::from_millis(ms)));
        [measurement(CATGA, Box::new(orders)), measurement(BARE, Box::new(writes))]
    });
    report.rows.extend(take_turns(options, options.pick(3, 5), measurements.collect())?);
    for (clients, goal) in CLIENTS.into_iter().zip(goals(store)) {
        let rate = |subject| report.row(&case, subject, Some(clients))?.figures.ops_per_s;
        if let Some((orders, writes)) = rate(CATGA).zip(rate(BARE)) {
            report.goals.push(
                Goal::at_least(&case, CATGA, "× bare", orders / writes, goal).clients(clients),
            );
        }
    }
    Ok(())
}
