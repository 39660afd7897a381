//! Three nodes of the order cluster with scheduled backups in a bucket, and the steps of their operator.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use catga::Position;
use catga_crash_test::harness::{Attempt, OPERATOR_TOKEN, RecordedLoad, violation, voters};
use catga_fleet::{Server, ServerOptions, Servers};
use catga_servers::Seaweed;
use serde::Deserialize;

use super::audit::{self, position_of};
use super::tool::{Tool, Variables};
use super::{CLIENTS, DATA, PATIENCE};
use crate::nodes::start_one_by_one;

/// Where the backups are.
pub(super) const BACKUPS: &str = "s3://backups/shop";

/// The number of orders between two steps of a drill.
pub(super) const ORDERS: usize = 500;

/// The command that creates the first node of the new cluster.
pub(super) const RESTORE: [&str; 6] =
    ["restore", BACKUPS, "--into", "data/node1", "--name", "node1"];

/// Short enough that a disaster interrupts requests. Without it, a drill that waits for a minute would fill the disk.
const PAUSE: Duration = Duration::from_millis(3);

/// A backup as the command line prints it.
#[derive(Clone, Copy, Debug, Deserialize)]
pub(super) struct Backup {
    pub(super) number: u64,
    pub(super) position: Position,
}

impl Backup {
    /// Returns true if the backup claims to have the effect at `position`.
    pub(super) fn covers(&self, position: Position) -> bool {
        self.position.incarnation == position.incarnation && self.position.offset >= position.offset
    }
}

pub(super) struct Production {
    pub(super) nodes: Servers,
    pub(super) operator: Tool,
    /// Those of each node.
    pub(super) variables: Variables,
    /// Declared last, so that the nodes end first.
    _bucket: Seaweed,
}

impl Production {
    /// Starts the bucket and the nodes, with a backup at the interval `every`.
    pub(super) async fn start(program: &Path, dir: &Path, every: &str) -> Result<Self> {
        let bucket = Seaweed::start()?;
        let mut variables = bucket.variables();
        variables.push(("ADMIN_TOKEN", OPERATOR_TOKEN.to_owned()));
        let operator = Tool::new(program, dir, variables.clone());
        variables.push(("BACKUP_DIR", BACKUPS.to_owned()));
        variables.push(("BACKUP_EVERY", every.to_owned()));
        let mut options = ServerOptions::cluster(program, &dir.join(DATA));
        for node in &mut options {
            node.log = dir.join(format!("{}.log", node.node));
            node.variables.clone_from(&variables);
        }
        let nodes = Servers::start(options).await?;
        Ok(Self { nodes, operator, variables, _bucket: bucket })
    }

    pub(super) fn start_clients(&self) -> RecordedLoad {
        RecordedLoad::start(&self.nodes.addresses(), CLIENTS, PAUSE, audit::order)
    }

    /// Kills these nodes at once, and deletes their data.
    pub(super) fn lose(&mut self, indexes: &[usize]) -> Result<()> {
        self.nodes.check_running()?;
        self.nodes.kill(indexes)?;
        for &index in indexes {
            let dir = &self.nodes.all()[index].options().dir;
            fs::remove_dir_all(dir).with_context(|| format!("remove {}", dir.display()))?;
        }
        Ok(())
    }

    /// Runs `backup` at `node`. It may meet a scheduled backup of another node, so the operator tries a few times.
    pub(super) async fn back_up(&self, node: &Server) -> Result<()> {
        let at = node.address().to_string();
        let words = ["backup", "--at", &at];
        for _ in 0..3 {
            if self.operator.attempt(&words).await?.is_ok() {
                return Ok(());
            }
        }
        self.operator.run(&words).await.map(drop)
    }

    /// Returns the newest backup that has the order of `request`.
    pub(super) async fn newest_backup_with(&self, request: &Attempt) -> Result<Option<Backup>> {
        let position = position_of(request)?;
        let backups: Vec<Backup> = self.operator.read(&["backups", BACKUPS]).await?;
        let covering = backups.into_iter().filter(|backup| backup.covers(position));
        Ok(covering.max_by_key(|backup| backup.number))
    }

    /// Waits until the schedule has made a backup with the order of `request`.
    pub(super) async fn wait_until_backed_up(&self, request: &Attempt) -> Result<()> {
        // `backups` fails for a bucket without any.
        let has_one = async || Ok(self.operator.attempt(&["backups", BACKUPS]).await?.ok());
        PATIENCE.until("the schedule has made its first backup", has_one).await?;
        let what = format!("a scheduled backup has the order {}", request.number);
        PATIENCE.until(&what, async || self.newest_backup_with(request).await).await.map(drop)
    }

    /// Follows the steps of a restore in the manual, with these further `options` of `restore`. It is a violation if
    /// that command takes another backup than `expected`.
    pub(super) async fn restore(&mut self, options: &[&str], expected: Backup) -> Result<()> {
        #[derive(Deserialize)]
        struct Restored {
            backup: Backup,
        }

        self.nodes.stop().await?;
        for node in self.nodes.all() {
            let dir = &node.options().dir;
            if dir.exists() {
                let moved = fs::rename(dir, dir.with_extension("former"));
                moved.with_context(|| format!("move {}", dir.display()))?;
            }
        }
        self.operator.run(&["verify", BACKUPS]).await?;
        let words = [&RESTORE[..], options].concat();
        let Restored { backup } = self.operator.read(&words).await?;
        if backup.number != expected.number {
            let what = format!("`restore` took backup {}, not {}", backup.number, expected.number);
            return Err(violation(what));
        }

        start_one_by_one(&mut self.nodes).await?;
        let first = &self.nodes.all()[0];
        let is_complete = async || Ok(first.status().await.filter(|status| voters(status) == 3));
        PATIENCE.until("the new cluster has three voters", is_complete).await?;
        self.operator.run(&["resume", "--at", &first.address().to_string()]).await?;
        self.back_up(first).await
    }
}
