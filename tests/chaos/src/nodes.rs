//! Processes whose data is on disks of their own, for the faults of the order cluster and for the workload.

use std::fs;
use std::path::Path;

use anyhow::{Error, Result};
use catga_crash_test::harness::OPERATOR_TOKEN;
use catga_fleet::{ServerError, ServerOptions, Servers};

use crate::disk::Disk;

pub(crate) struct Nodes {
    /// Declared first, so that the processes end before their disks are unmounted.
    pub(crate) processes: Servers,
    /// The disks, or why there are none.
    pub(crate) disks: Result<Vec<Disk>, String>,
}

impl Nodes {
    /// Starts a node for each of `options` on the ports from `first` on, and waits until they are ready.
    ///
    /// `disk` mounts a disk at the directory of a node. If it fails for one, all run without.
    pub(crate) async fn start(
        options: Vec<ServerOptions>,
        first: u16,
        disk: impl Fn(&Path) -> Result<Disk, String>,
    ) -> Result<Self, ServerError> {
        let disks = options.iter().map(|node| disk(&node.dir)).collect();
        let options = options.into_iter().map(|node| {
            let data = node.dir.join("data");
            node.dir(data).variable("ADMIN_TOKEN", OPERATOR_TOKEN)
        });
        let mut nodes = Self { processes: Servers::new(options.collect(), first), disks };
        nodes.processes.spawn()?;
        nodes.processes.wait_until_ready().await?;
        Ok(nodes)
    }

    pub(crate) fn disk(&mut self, number: usize) -> Result<&mut Disk> {
        let disks = self.disks.as_mut().map_err(|why| Error::msg(why.clone()))?;
        Ok(&mut disks[number])
    }

    /// The number of segments that the node with the fewest has compacted.
    pub(crate) fn compactions(&self) -> u64 {
        self.logged("compacted a history segment").min().unwrap_or_default()
    }

    /// How often each node has logged `text`.
    pub(crate) fn logged(&self, text: &str) -> impl Iterator<Item = u64> {
        self.processes.all().iter().map(move |node| node.full_log().matches(text).count() as u64)
    }

    /// Removes the data.
    pub(crate) fn discard(self) {
        for process in self.processes.into_vec() {
            // What stays only takes space.
            let _ = fs::remove_dir_all(&process.options().dir);
        }
        self.disks.into_iter().flatten().for_each(Disk::discard);
    }
}

/// Starts a restored cluster: the first node, and then the others, which copy its state.
pub(crate) async fn start_one_by_one(servers: &mut Servers) -> Result<()> {
    for server in servers.all_mut() {
        server.spawn()?;
        server.wait_until_ready().await?;
    }
    Ok(())
}
