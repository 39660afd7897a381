use std::fs::{self, File};
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tempfile::TempDir;

use crate::process::Process;
use crate::program::KCAT;

const START_TIMEOUT: Duration = Duration::from_secs(30);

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
        let address = wait_until_announced(&mut process, || Ok(fs::read_to_string(&log)?))?;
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

fn wait_until_announced(process: &mut Process, log: impl Fn() -> Result<String>) -> Result<String> {
    let since = Instant::now();
    loop {
        let log = log()?;
        if let Some((_, rest)) = log.split_once("replaced with ")
            && let Some((address, _)) = rest.split_once('\n')
        {
            return Ok(address.to_owned());
        }
        let is_starting = process.ended()?.is_none() && since.elapsed() < START_TIMEOUT;
        ensure!(is_starting, "kcat does not start its broker: {log}");
        sleep(Duration::from_millis(10));
    }
}
