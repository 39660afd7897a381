//! What schedules that are not due cost a restarted node, beside as many delayed jobs.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use catga::prelude::*;
use harness::{Measurement, Options, Row, take_turns};
use tokio::runtime::Runtime;

use super::sleepers::restart;
use super::{SCHEDULES, size};
use crate::orders::with_service;
use crate::process_cluster::directory;

const WAIT: Duration = Duration::from_hours(14 * 24);

/// The subscriptions of one transaction.
const BATCH: u64 = 100;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "renewal.subscribe")]
struct Subscribe {
    first_id: u64,
    recurs: bool,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "renewal.renew")]
struct Renew {
    id: u64,
}

pub(crate) struct Renewals;

#[service]
impl Renewals {
    async fn subscribe(&self, cmd: Subscribe, tx: &mut Tx) -> Answer<()> {
        for id in cmd.first_id..cmd.first_id + BATCH {
            let first = tx.now() + WAIT + Duration::from_secs(id);
            if cmd.recurs {
                tx.schedule(
                    &("renew", id),
                    Calendar::monthly(first, "Europe/Berlin"),
                    Renew { id },
                );
            } else {
                tx.send(Renew { id }).named(&("renew", id)).at(first);
            }
        }
        Ok(())
    }

    async fn renew(&self, cmd: Renew) -> Answer<()> {
        Err(Fault::internal(format!("renewal {} is early", cmd.id)).into())
    }
}

pub(super) fn run(options: &Options) -> Result<(Vec<Row>, String)> {
    let dir = directory()?;
    let count = options.size.unwrap_or(size(options, [1_000, 20_000, 100_000]));
    // A started node counts its jobs.
    let settle = Duration::from_millis(size(options, [300, 1_000, 3_000]));
    let measurement = |subject, recurs| {
        let dir = dir.path().join(subject);
        let round = Box::new(move || {
            if !dir.exists() {
                Runtime::new()?.block_on(fill(&dir, count, recurs))?;
            }
            restart(&dir, settle)
        });
        Measurement { case: SCHEDULES.to_owned(), subject, settings: "", clients: None, round }
    };
    let note = format!(
        "schedules: {count} monthly schedules against as many delayed jobs, in a new process after a shutdown. ms \
         until the node has started, rss {settle:?} later; MB is the whole data directory."
    );
    let measurements = vec![measurement("catga", true), measurement("delayed", false)];
    Ok((take_turns(options, 3, measurements)?, note))
}

async fn fill(dir: &Path, count: u64, recurs: bool) -> Result<()> {
    let builder = with_service(Catga::builder().data_dir(dir));
    let node = builder.service(|_| Renewals).start().await?;
    for batch in 0..count / BATCH {
        node.send(Subscribe { first_id: batch * BATCH, recurs }).await?;
    }
    node.shutdown().await;
    Ok(())
}
