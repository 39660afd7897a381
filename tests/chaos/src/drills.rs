//! Owns the drills of disasters. A [`Drill`] and the programs go in; a [`DrillReport`] comes out.
//!
//! Each drill has one file, which reads like the steps of the manual. Clients place orders up to the disaster, an
//! operator recovers by the [command line](tool), and an audit then compares each order and repeats its key.

mod audit;
mod beside_broker;
mod database;
mod dump;
mod empty_start;
mod production;
mod rehearsal;
mod report;
mod snapshot;
mod survivor;
mod tool;

use std::fmt;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use catga_crash_test::harness::{Patience, is_verdict};

pub use self::report::DrillReport;

/// How long the nodes may take for anything that must happen.
const PATIENCE: Patience = Patience::secs(60);

/// With six, each of two or of three nodes has the same number of clients.
const CLIENTS: usize = 6;

/// The directory of a drill that has the data directories of its nodes.
const DATA: &str = "data";

/// A disaster, and the recovery that the manual describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Drill {
    /// Two of three disks are lost, and the third has orders that no backup has
    Survivor,
    /// All disks are lost, and the nodes start again before a restore
    EmptyStart,
    /// All volumes are put back from snapshots that are older than the backups
    Snapshot,
    /// A rehearsal makes backups in the bucket of production, which is then lost
    Rehearsal,
    /// A service's own PostgreSQL is restored while its replicas run
    Database,
    /// A service's own PostgreSQL is restored while its replicas are stopped
    Dump,
    /// A restored copy runs beside production, with the queue of its NATS
    BesideBroker,
}

impl Drill {
    /// Runs the drill in `dir`, an absolute path that must not exist. The logs stay there, and the data directories do
    /// if the drill fails.
    ///
    /// `program` is the absolute path of `order-cluster`. [`Drill::Database`] and [`Drill::Dump`] run the
    /// `own-database` beside it.
    ///
    /// # Errors
    /// If the harness fails.
    ///
    /// # Cancel safety
    /// Dropping the future stops the drill without a verdict.
    pub async fn run(self, program: &Path, dir: &Path) -> Result<DrillReport> {
        let data = dir.join(DATA);
        fs::create_dir_all(&data).with_context(|| format!("make {}", data.display()))?;
        let ended = match self {
            Self::Survivor => Box::pin(survivor::run(program, dir)).await,
            Self::EmptyStart => Box::pin(empty_start::run(program, dir)).await,
            Self::Snapshot => Box::pin(snapshot::run(program, dir)).await,
            Self::Rehearsal => Box::pin(rehearsal::run(program, dir)).await,
            Self::Database => {
                let example = program.with_file_name("own-database");
                Box::pin(database::run(&example, dir)).await
            }
            Self::Dump => Box::pin(dump::run(&program.with_file_name("own-database"), dir)).await,
            Self::BesideBroker => Box::pin(beside_broker::run(program, dir)).await,
        };
        let report = match ended {
            Ok(report) => report,
            Err(error) if is_verdict(&error) => DrillReport::of_failure(format!("{error:#}")),
            Err(error) => return Err(error),
        };
        if report.is_success() {
            fs::remove_dir_all(&data).with_context(|| format!("remove {}", data.display()))?;
        }
        Ok(report)
    }
}

impl fmt::Display for Drill {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Survivor => "survivor",
            Self::EmptyStart => "empty-start",
            Self::Snapshot => "snapshot",
            Self::Rehearsal => "rehearsal",
            Self::Database => "database",
            Self::Dump => "dump",
            Self::BesideBroker => "beside-broker",
        })
    }
}
