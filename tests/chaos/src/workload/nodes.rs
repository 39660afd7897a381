//! The three processes of the shop, and their disks.

use std::fs;
use std::path::PathBuf;

use anyhow::Result;
use catga_fleet::{ServerOptions, free_port};

use super::servers::Servers;
use super::{Backend, Trial, Workload, node};
use crate::cluster::OPERATOR_TOKEN;
use crate::disk::Disk;

pub(super) const NODES: usize = 3;

/// Enough for the orders of an hour with faults.
const DISK_BYTES: u64 = 1 << 30;

pub(super) struct Nodes {
    /// Declared first, so that the processes end before their disks are unmounted.
    pub(super) processes: catga_fleet::Servers,
    /// The disks, or why there are none.
    pub(super) disks: Result<Vec<Disk>, String>,
}

impl Nodes {
    /// Starts the nodes, and waits until they are ready.
    pub(super) async fn start(plan: &Workload, servers: &Servers) -> Result<Self> {
        let names = (1..=NODES).map(|number| format!("node{number}"));
        let disks = names.clone().map(|name| Disk::of_size(&plan.dir.join(name), DISK_BYTES));
        let disks = match plan.trial {
            Trial::Faults => disks.collect(),
            Trial::Soak(_) => Err("a soak needs none".to_owned()),
        };
        let first = free_port(NODES);
        let members = (first..).take(NODES).map(|port| format!("http://127.0.0.1:{port}"));
        let members = members.collect::<Vec<_>>().join(",");
        let backend = plan.backend;
        let segment = plan.segment_bytes >> 10;
        let trial = match plan.trial {
            Trial::Faults => "--workload".to_owned(),
            Trial::Soak(soak) => format!("--soak {} --leak {}", soak.load, soak.leak_bytes),
        };
        let arguments = format!("{trial} --node --over {backend} --segment-kib {segment}");
        let options = names.map(|name| {
            let mut options = ServerOptions::new(&plan.program, plan.dir.join(&name).join("data"))
                .node(&name)
                .log(plan.dir.join(format!("{name}.log")))
                .arguments(arguments.split(' '))
                .variable("RUST_LOG", "warn,catga_journal=info,catga_tape::cuts=debug")
                .variable("ADMIN_TOKEN", OPERATOR_TOKEN)
                .variable(node::BANK, bank(plan).to_string_lossy());
            if plan.trial != Trial::Faults {
                // Otherwise glibc keeps freed buffers in many arenas, which would hide a small leak.
                options = options.variable("MALLOC_ARENA_MAX", "2");
                options = options.variable("MALLOC_MMAP_THRESHOLD_", "131072");
            }
            options.variables.extend(servers.variables());
            match plan.backend {
                Backend::Raft => options.variable("CLUSTER_MEMBERS", &members),
                _ => options,
            }
        });
        let processes = catga_fleet::Servers::new(options.collect(), first);
        let mut nodes = Self { processes, disks };
        nodes.processes.spawn()?;
        nodes.processes.wait_until_ready().await?;
        Ok(nodes)
    }

    /// The number of segments that the node with the fewest has compacted.
    pub(super) fn compactions(&self) -> u64 {
        self.logged("compacted a history segment").min().unwrap_or_default()
    }

    /// How often each node has logged `text`.
    pub(super) fn logged(&self, text: &str) -> impl Iterator<Item = u64> {
        self.processes.all().iter().map(move |it| it.full_log().matches(text).count() as u64)
    }

    /// Removes the data.
    pub(super) fn discard(self) {
        for process in self.processes.into_vec() {
            // What stays only takes space.
            let _ = fs::remove_dir_all(&process.options().dir);
        }
        self.disks.into_iter().flatten().for_each(Disk::discard);
    }
}

/// The file of [`Shop::bank`](super::shop::Shop::bank).
pub(super) fn bank(plan: &Workload) -> PathBuf {
    plan.dir.join("bank.txt")
}
