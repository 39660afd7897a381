use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::json;

use super::{Mongo, wire};

const NAME: &str = "catga";

const ELECTION_WAIT: Duration = Duration::from_secs(120);

/// A private replica set of MongoDB. It is stopped on drop.
///
/// ```no_run
/// let set = catga_servers::MongoSet::start(3)?;
/// println!("{}", set.url());
/// # Ok::<_, anyhow::Error>(())
/// ```
#[derive(Debug)]
pub struct MongoSet {
    /// The members, which all vote and have data.
    pub servers: Vec<Mongo>,
}

impl MongoSet {
    /// Starts that many `members` with MongoDB's election timeout of 10 s, so that a busy machine causes no election.
    /// [`elect`](Self::elect) does not wait for it.
    ///
    /// # Errors
    /// When MongoDB is not installed or does not start. The error has its log.
    pub fn start(members: usize) -> Result<Self> {
        Self::start_with(members, Duration::from_secs(10), &[])
    }

    /// As [`start`](Self::start), with an election timeout, and further `arguments` of `mongod`.
    ///
    /// # Errors
    /// As for [`start`](Self::start).
    pub fn start_with(members: usize, election: Duration, arguments: &[&str]) -> Result<Self> {
        let arguments = [&["--replSet", NAME, "--oplogSize", "256"], arguments].concat();
        let servers = (1..=members).map(|number| Mongo::new(format!("mongo{number}"), &arguments));
        let mut set = Self { servers: servers.collect::<Result<_>>()? };
        set.restart()?;
        let members = set.servers.iter().enumerate();
        let members = members.map(|(id, server)| json!({ "_id": id, "host": server.address() }));
        let settings = json!({
            "electionTimeoutMillis": u64::try_from(election.as_millis())?,
            // Members find each other and their source of data by heartbeats.
            "heartbeatIntervalMillis": 200,
        });
        let config =
            json!({ "_id": NAME, "members": Vec::from_iter(members), "settings": settings });
        wire::run(&set.servers[0].address(), "replSetInitiate", &config)?;
        set.elect()?;
        for server in &mut set.servers {
            let (address, log) = (server.address(), server.log());
            let has_data = || {
                let hello = wire::run(&address, "hello", &json!(1)).ok()?;
                (hello.is_true("isWritablePrimary") || hello.is_true("secondary")).then_some(())
            };
            server.process()?.wait_until("a member of MongoDB", &log, has_data)?;
        }
        Ok(set)
    }

    /// The URL for clients, with all members.
    pub fn url(&self) -> String {
        let addresses = Vec::from_iter(self.servers.iter().map(Mongo::address));
        format!("mongodb://{}/?replicaSet={NAME}", addresses.join(","))
    }

    /// Kills all servers.
    ///
    /// # Errors
    /// When waiting for a process fails.
    pub fn kill(&mut self) -> Result<()> {
        self.servers.iter_mut().try_for_each(Mongo::kill)
    }

    /// Starts all servers again. It does not wait for an election.
    ///
    /// # Errors
    /// When one does not start.
    pub fn restart(&mut self) -> Result<()> {
        self.servers.iter_mut().try_for_each(Mongo::spawn)?;
        self.servers.iter_mut().try_for_each(Mongo::wait_until_listening)
    }

    /// Returns the index of the primary. Without one, it asks the running members in turn to stand for election.
    ///
    /// # Errors
    /// When none is elected within two minutes.
    pub fn elect(&self) -> Result<usize> {
        let is_primary = |server: &Mongo| {
            let hello = wire::run(&server.address(), "hello", &json!(1));
            hello.is_ok_and(|hello| hello.is_true("isWritablePrimary"))
        };
        let (since, mut candidate) = (Instant::now(), 0);
        loop {
            if let Some(primary) = self.servers.iter().position(is_primary) {
                return Ok(primary);
            }
            // A winner takes writes only after it has caught up, and accepts this command meanwhile.
            let stood = wire::run(&self.servers[candidate].address(), "replSetStepUp", &json!(1));
            ensure!(since.elapsed() < ELECTION_WAIT, "MongoDB elects no primary: {stood:?}");
            candidate = (candidate + usize::from(stood.is_err())) % self.servers.len();
            sleep(Duration::from_millis(50));
        }
    }
}
