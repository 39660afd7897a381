use std::fs::{self, File};
use std::process::{Command, Stdio};

use anyhow::{Result, ensure};
use tempfile::TempDir;

use crate::process::Process;
use crate::program::KCAT;

/// The mock broker of librdkafka in a process of `kcat`, on a free port of 127.0.0.1. It is stopped on drop.
///
/// It keeps its records in memory, and has neither TLS nor users. [`Tansu`](crate::Tansu) has files and users, but
/// takes minutes to build.
#[derive(Debug)]
pub struct MockKafka {
    address: String,
    _process: Process,
    _dir: TempDir,
}

impl MockKafka {
    /// Starts a broker with these topics, each with four partitions.
    ///
    /// # Errors
    /// When `kcat` is not installed or does not start.
    pub fn start(topics: &[&str]) -> Result<Self> {
        let program = KCAT.directory()?.join("kcat");
        let dir = tempfile::Builder::new().prefix("catga-kafka-").tempdir()?;
        let log = dir.path().join("log");
        // The broker lives as long as its client, a consumer that waits for ever.
        let mut consumer = Command::new(&program);
        consumer.args(["-C", "-b", "127.0.0.1", "-X", "test.mock.num.brokers=1", "-t", "idle"]);
        let mut process = Process::start(&consumer, dir.path(), File::create(&log)?, None)?;
        let address = process.wait_until("kcat", &log, || {
            let log = fs::read_to_string(&log).ok()?;
            Some(log.split_once("replaced with ")?.1.split_once('\n')?.0.to_owned())
        })?;
        for topic in topics {
            // The broker creates each topic that a client asks for.
            let mut list = Command::new(&program);
            let listed =
                list.args(["-L", "-b", &address, "-t", topic]).stdin(Stdio::null()).output()?;
            ensure!(listed.status.success(), "cannot create {topic}: {listed:?}");
        }
        Ok(Self { address, _process: process, _dir: dir })
    }

    /// The address that it listens on, as `host:port`.
    pub fn address(&self) -> String {
        self.address.clone()
    }
}
