//! The PostgreSQL of a service is restored from a dump while two replicas run. They write the journal back, and hold
//! all work until the operator resumes it. Each new order then gets its saga.

pub(super) mod audit;
pub(super) mod replicas;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Result;
use catga_crash_test::harness::{RecordedLoad, violation};

use self::audit::Disaster;
use self::replicas::Replicas;
use super::{CLIENTS, DrillReport, PATIENCE};

/// The number of orders between two steps.
pub(super) const ORDERS: usize = 60;

/// Slow enough that the sagas of an unoptimized build keep up.
pub(super) const PAUSE: Duration = Duration::from_millis(250);

pub(super) async fn run(program: &Path, dir: &Path) -> Result<DrillReport> {
    let mut replicas = Replicas::start(program, dir).await?;
    let clients =
        RecordedLoad::start(&replicas.processes.addresses(), CLIENTS, PAUSE, replicas::order);
    clients.wait_for(ORDERS).await?;
    let dump_began = Instant::now();
    let dumped = replicas.dump().await?;

    // These sagas end, and the restore takes their rows. A sequence would give their keys to new orders.
    let later = clients.wait_for(ORDERS).await?;
    PATIENCE
        .until("the orders around the dump are fulfilled", async || {
            let rows = replicas.rows().await?;
            Ok((!rows.iter().any(|row| row.number <= later.number && row.is_open())).then_some(()))
        })
        .await?;
    let sagas = replicas.ended_sagas(0).await?;

    // With a steady flow of transactions, `pg_restore` would lose one deadlock after the other.
    let suspension = clients.suspend().await;
    replicas.restore().await?;
    let disaster = Disaster { dump_began, dumped, sagas, restored: Instant::now() };
    drop(suspension);

    PATIENCE
        .until("a finding says that all work waits for `resume`", async || {
            replicas.processes.check_running()?;
            Ok(replicas.is_held().await?.then_some(()))
        })
        .await?;
    clients.wait_for(ORDERS).await?;
    let rows = replicas.rows().await?;
    if let Some(row) = rows.iter().find(|row| !row.is_open() && disaster.in_dump(row).is_none()) {
        return Err(violation(format!("the held inbox has taken the order {}", row.number)));
    }

    // The keys of the shop are random, so the manual has no renumbering for it.
    replicas.resume().await?;
    clients.wait_for(ORDERS).await?;
    let requests = clients.finish().await?;
    // Without its directory, this replica knows only the sagas that are in the database again.
    replicas.replace_replica(1).await?;
    audit::run(&replicas, &disaster, &requests).await
}
