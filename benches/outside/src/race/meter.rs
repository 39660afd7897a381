//! What the servers and the clients use in a round, from `/proc`.

use std::{fs, process};

use anyhow::{Result, ensure};
use harness::{Figures, Latency, Stat, process_count};

/// What the clients of a round have seen.
pub(super) struct Answers {
    pub(super) acknowledged: u64,
    pub(super) failed: u64,
    pub(super) seconds: f64,
    pub(super) latency: Latency,
}

/// Counts from the beginning of the load. The clients are this process and its children that end meanwhile.
pub(super) struct Meter {
    servers: Vec<u32>,
    before: Usage,
}

#[derive(Default)]
struct Usage {
    server_seconds: f64,
    client_seconds: f64,
    written_bytes: u64,
}

impl Meter {
    /// Takes the ids of the servers' processes.
    pub(super) fn start(servers: Vec<u32>) -> Result<Self> {
        Ok(Self { before: Usage::of(&servers)?, servers })
    }

    /// Call it when all servers have applied the writes, so that deferred work counts.
    pub(super) fn finish(&self, answers: &Answers) -> Result<Figures> {
        let Answers { acknowledged, failed, seconds, ref latency } = *answers;
        ensure!(acknowledged > 0, "no write was acknowledged, and {failed} have failed");
        let (before, now, ops) = (&self.before, Usage::of(&self.servers)?, acknowledged as f64);
        let written = now.written_bytes.saturating_sub(before.written_bytes) as f64;
        Ok(Figures {
            cpu_us_per_op: Some((now.server_seconds - before.server_seconds) * 1e6 / ops),
            client_cpu_us_per_op: Some((now.client_seconds - before.client_seconds) * 1e6 / ops),
            bytes_per_op: Some(written / self.servers.len() as f64 / ops),
            rss_mb: Some(self.largest_mb(|server| process_count(server, "status", "VmHWM"))?),
            failed: Some(failed),
            ..Figures::of(acknowledged, seconds, latency)
        })
    }

    /// The present memory of the largest server with its child processes. A page that they share counts once.
    pub(super) fn shared_memory_mb(&self) -> Result<f64> {
        let kib = |process| process_count(process, "smaps_rollup", "Pss").ok();
        self.largest_mb(|server| Ok(family(server)?.into_iter().filter_map(kib).sum()))
    }

    fn largest_mb(&self, kib: impl Fn(u32) -> Result<u64>) -> Result<f64> {
        let all = self.servers.iter().map(|server| kib(*server)).collect::<Result<Vec<_>>>()?;
        Ok(all.into_iter().max().unwrap_or_default() as f64 * 1024.0 / 1e6)
    }
}

impl Usage {
    fn of(servers: &[u32]) -> Result<Self> {
        let seconds = |stat: Stat| stat.seconds + stat.children_seconds;
        let mut usage =
            Self { client_seconds: seconds(Stat::of(process::id())?), ..Self::default() };
        for server in servers {
            for process in family(*server)? {
                let counts = Stat::of(process)
                    .and_then(|stat| Ok((stat, process_count(process, "io", "write_bytes")?)));
                // The counts of a child that has ended pass to its parent, which is read last.
                if counts.is_ok() || process == *server {
                    let (stat, written_bytes) = counts?;
                    usage.server_seconds += seconds(stat);
                    usage.written_bytes += written_bytes;
                }
            }
        }
        Ok(usage)
    }
}

/// The running children of a process, and then the process itself.
fn family(parent: u32) -> Result<Vec<u32>> {
    let all = fs::read_dir("/proc")?.filter_map(|it| it.ok()?.file_name().to_str()?.parse().ok());
    let is_child = |process: &u32| Stat::of(*process).is_ok_and(|stat| stat.parent == parent);
    Ok(all.filter(is_child).chain([parent]).collect())
}
