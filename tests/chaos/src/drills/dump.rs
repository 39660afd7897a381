//! The replicas of a service are stopped, and its PostgreSQL is restored from a dump. They start with empty
//! directories and take orders, but fulfil none until the operator resumes them.

use std::path::Path;
use std::time::Instant;

use anyhow::Result;
use catga_crash_test::harness::{RecordedLoad, violation};

use super::database::audit::{self, Disaster};
use super::database::replicas::{self, Replicas};
use super::database::{ORDERS, PAUSE};
use super::{CLIENTS, DrillReport};

pub(super) async fn run(program: &Path, dir: &Path) -> Result<DrillReport> {
    let mut replicas = Replicas::start(program, dir).await?;
    let addresses = replicas.processes.addresses();
    let clients = RecordedLoad::start(&addresses, CLIENTS, PAUSE, replicas::order);
    clients.wait_for(ORDERS).await?;
    let sagas = replicas.ended_sagas(0).await?;
    let dump_began = Instant::now();
    let dumped = replicas.dump().await?;
    clients.wait_for(ORDERS).await?;

    let suspension = clients.suspend().await;
    for replica in replicas.processes.all_mut() {
        replica.stop().await?;
    }
    replicas.restore().await?;
    let disaster = Disaster { dump_began, dumped, sagas, restored: Instant::now() };
    for index in 0..addresses.len() {
        replicas.start_empty(index).await?;
    }
    drop(suspension);

    if !replicas.is_held().await? {
        return Err(violation("no finding says that the restored database waits for `resume`"));
    }
    clients.wait_for(ORDERS).await?;
    for row in replicas.rows().await? {
        if !row.is_open() && disaster.in_dump(&row) != Some(&row) {
            return Err(violation(format!(
                "the held replicas have ended the order {}",
                row.number
            )));
        }
    }

    replicas.resume().await?;
    clients.wait_for(ORDERS).await?;
    let requests = clients.finish().await?;
    // One restore holds once.
    replicas.replace_replica(1).await?;
    audit::run(&replicas, &disaster, &requests).await
}
