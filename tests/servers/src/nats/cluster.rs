use std::fs::{self, File, TryLockError};
use std::path::Path;
use std::thread::sleep;
use std::time::Instant;

use anyhow::{Context, Result, bail};
use serde_json::Value;

use super::{Nats, POLL_INTERVAL, START_TIMEOUT};
use crate::Port;

/// Three private NATS servers that form a cluster with JetStream. They are stopped on drop.
///
/// ```no_run
/// let mut cluster = catga_servers::NatsCluster::start("")?;
/// println!("{}", cluster.urls());
/// cluster.servers[0].kill()?;
/// # Ok::<_, anyhow::Error>(())
/// ```
#[derive(Debug)]
pub struct NatsCluster {
    /// The servers `nats1`, `nats2` and `nats3`.
    pub servers: Vec<Nats>,
    _routes: [Port; 3],
    /// NATS does not lock its data, and two servers would corrupt it.
    _lock: Option<File>,
}

impl NatsCluster {
    /// Starts the servers with temporary directories, and waits until JetStream has a leader. `settings` are lines of
    /// their configuration files.
    ///
    /// # Errors
    /// When NATS is not installed or does not start.
    pub fn start(settings: &str) -> Result<Self> {
        Self::launch(None, settings)
    }

    /// Like [`start`](Self::start), but keeps the data and logs in `dir`.
    ///
    /// # Errors
    /// As for [`start`](Self::start), and when another cluster uses `dir`.
    pub fn start_in(dir: &Path, settings: &str) -> Result<Self> {
        Self::launch(Some(dir), settings)
    }

    fn launch(kept: Option<&Path>, settings: &str) -> Result<Self> {
        let lock = kept.map(lock).transpose()?;
        let routes = [Port::reserve()?, Port::reserve()?, Port::reserve()?];
        let urls = routes.each_ref().map(|port| format!("\"nats://127.0.0.1:{}\"", port.number()));
        let urls = urls.join(", ");
        let servers = routes.iter().zip(1..).map(|(route, number)| {
            let listen = format!("127.0.0.1:{}", route.number());
            let cluster =
                format!("cluster {{ name: catga, listen: \"{listen}\", routes: [{urls}] }}");
            Nats::create(&format!("nats{number}"), kept, &format!("{cluster}\n{settings}"))
        });
        let servers = servers.collect::<Result<_>>()?;
        let mut cluster = Self { servers, _routes: routes, _lock: lock };
        cluster.restart()?;
        cluster.wait_until_ready()?;
        Ok(cluster)
    }

    /// The URLs of all servers, separated by commas.
    pub fn urls(&self) -> String {
        self.servers.iter().map(Nats::url).collect::<Vec<_>>().join(",")
    }

    /// The URLs of all monitoring ports, separated by commas.
    pub fn monitor_urls(&self) -> String {
        self.servers.iter().map(Nats::monitor_url).collect::<Vec<_>>().join(",")
    }

    /// Kills all servers.
    ///
    /// # Errors
    /// When waiting for a process fails.
    pub fn kill(&mut self) -> Result<()> {
        self.servers.iter_mut().try_for_each(Nats::kill)
    }

    /// Starts all servers again, and waits until they listen. JetStream elects its leaders afterwards.
    ///
    /// # Errors
    /// When a server does not start.
    pub fn restart(&mut self) -> Result<()> {
        self.servers.iter_mut().try_for_each(Nats::spawn)?;
        self.servers.iter_mut().try_for_each(Nats::wait_until_listening)
    }

    /// Waits until JetStream has a leader, which the other two servers follow.
    ///
    /// # Errors
    /// When that takes more than a minute.
    pub fn wait_until_ready(&self) -> Result<()> {
        // Only the leader lists its followers.
        let leads_all = |state: Value| {
            let followers = items(&state["meta_cluster"]["replicas"]);
            followers.iter().filter(|follower| follower["current"] == true).count() == 2
        };
        let since = Instant::now();
        while !self.servers.iter().filter_map(Nats::jetstream).any(leads_all) {
            if since.elapsed() > START_TIMEOUT {
                bail!("JetStream has no leader: {}", self.servers[0].log_text()?);
            }
            sleep(POLL_INTERVAL * 5);
        }
        Ok(())
    }

    /// The index of the server that leads a stream whose name begins with `prefix`; none during an election.
    pub fn stream_leader(&self, prefix: &str) -> Option<usize> {
        self.servers.iter().position(|server| {
            let state = server.jetstream().unwrap_or_default();
            let accounts = items(&state["account_details"]).iter();
            accounts.flat_map(|account| items(&account["stream_detail"])).any(|stream| {
                stream["name"].as_str().is_some_and(|name| name.starts_with(prefix))
                    && stream["cluster"]["leader"] == server.name()
            })
        })
    }
}

fn lock(dir: &Path) -> Result<File> {
    let file = fs::create_dir_all(dir).and_then(|()| File::create(dir.join("nats.lock")));
    let file = file.with_context(|| format!("cannot write to {}", dir.display()))?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => {
            bail!(
                "other NATS servers use {}: stop them, or choose another directory",
                dir.display()
            )
        }
        Err(error) => Err(error).with_context(|| format!("cannot lock {}", dir.display())),
    }
}

fn items(array: &Value) -> &[Value] {
    array.as_array().map_or(&[], Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_in_use_starts_no_server() {
        let dir = tempfile::tempdir().expect("a directory");
        let _held = lock(dir.path()).expect("it is free");
        let error = NatsCluster::start_in(dir.path(), "").expect_err("it is in use");
        assert!(error.to_string().starts_with("other NATS servers use"), "{error}");
    }
}
