//! Asks the members of a cluster for their role and their progress. Catga and etcd both tell them at `/metrics`.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::server::{ExternalServer, wait_until};

use super::Case;

/// The members of one cluster, and the names of their metrics.
pub(super) struct Metrics<'a> {
    pub(super) members: &'a [SocketAddr],
    /// It is 1 at the leader.
    pub(super) is_leader: &'static str,
    /// It counts the writes that a member has applied.
    pub(super) applied: &'static str,
}

impl Metrics<'_> {
    /// Waits for a leader, and returns the index of the member that gets the load. An error has the logs of `servers`.
    pub(super) async fn target(&self, case: Case, servers: &[ExternalServer]) -> Result<usize> {
        wait_until(servers, "the cluster has a leader", async || {
            let leader = self.of_all(self.is_leader)?.iter().position(|is_leader| *is_leader == 1);
            let distance = usize::from(!case.is_at_leader());
            Ok((leader.context("no member leads")? + distance) % self.members.len())
        })
        .await
    }

    /// The number of writes that each member has applied.
    pub(super) fn applied(&self) -> Result<Vec<u64>> {
        self.of_all(self.applied)
    }

    /// Waits until each member has applied `writes`.
    pub(super) async fn wait_for(&self, writes: u64) -> Result<()> {
        wait_until(&[], "all members have the acknowledged writes", async || {
            let applied = self.applied()?;
            ensure!(applied.iter().all(|it| *it >= writes), "they have {applied:?} of {writes}");
            Ok(())
        })
        .await
    }

    fn of_all(&self, name: &str) -> Result<Vec<u64>> {
        self.members.iter().map(|member| metric(*member, name)).collect()
    }
}

fn metric(member: SocketAddr, name: &str) -> Result<u64> {
    let (mut stream, mut text) = (TcpStream::connect(member)?, String::new());
    stream.set_read_timeout(Some(Duration::from_secs(10)))?;
    // An answer of HTTP/1.0 has no chunks.
    stream.write_all(b"GET /metrics HTTP/1.0\r\nhost: localhost\r\n\r\n")?;
    stream.read_to_string(&mut text)?;
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    // etcd writes large counts with an exponent.
    Ok(value.with_context(|| format!("{member} has no metric {name}"))?.parse::<f64>()? as u64)
}
