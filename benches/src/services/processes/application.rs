//! The service as running processes, with new directories and a NATS server of its own.

use std::path::Path;

use anyhow::{Context, Result};
use catga::applications::{HttpCalls, Import, NatsCalls};
use catga::http::{ApiKeys, Principal};
use catga::prelude::*;
use catga::read_models::ReadLevel;
use catga_servers::{Nats, Port};
use harness::bytes_in;
use tempfile::TempDir;

use super::accounts::{self, APPLICATION, AccountsApi, GetTotals, SHARDS, Totals};
use super::node::{HTTP_CALLER, KEYS, Layout, NATS_CALLER, Settings};
use super::process::Process;
use crate::process_cluster::directory;

pub(crate) struct Application {
    /// The first field, so that the nodes end before their server and their directory.
    pub(crate) nodes: Vec<Process>,
    settings: Settings,
    api_key: String,
    _held: (Nats, Vec<Port>, TempDir),
}

impl Application {
    /// Blocks until all nodes have started.
    pub(crate) fn start(layout: Layout, disk_bytes_per_s: Option<u64>) -> Result<Self> {
        let nats = Nats::start("jetstream: false")?;
        let dir = directory()?;
        let caller = Principal::new(HTTP_CALLER).with_grants(["catga:application"]);
        let api_key = ApiKeys::add(dir.path().join(KEYS), &caller)?;
        let ports = (0..layout.nodes()).map(|_| Port::reserve()).collect::<Result<Vec<_>>>()?;
        let settings = Settings {
            layout,
            number: 0,
            addresses: ports.iter().map(|port| ([127, 0, 0, 1], port.number()).into()).collect(),
            nats: nats.url(),
            dir: dir.path().to_owned(),
            disk_bytes_per_s,
        };
        let spawn = |number| Process::spawn(&Settings { number, ..settings.clone() });
        let mut nodes = (0..layout.nodes()).map(spawn).collect::<Result<Vec<_>>>()?;
        nodes.iter_mut().try_for_each(|node| node.is_leader().map(drop))?;
        Ok(Self { nodes, settings, api_key, _held: (nats, ports, dir) })
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.settings.dir
    }

    /// The most space that a node needs for its history and index. Its log is trimmed, and does not count.
    pub(crate) fn largest_journal_bytes(&self) -> Result<u64> {
        let mut largest = 0;
        for number in 0..self.nodes.len() {
            let dir = Settings { number, ..self.settings.clone() }.data_dir().join("journal");
            largest = largest.max(bytes_in(&dir.join("history"))? + bytes_in(&dir.join("index"))?);
        }
        Ok(largest)
    }

    /// Starts a killed node again, with its data.
    pub(crate) fn restart(&mut self, number: usize) -> Result<()> {
        self.nodes[number] = Process::spawn(&Settings { number, ..self.settings.clone() })?;
        self.nodes[number].is_leader().map(drop)
    }

    pub(crate) fn over_nats(&self) -> Import {
        let calls = NatsCalls::new(&*self.settings.nats, NATS_CALLER);
        match self.settings.layout {
            Layout::FourShards => Import::sharded(accounts::shards(), |_| calls.clone()),
            _ => Import::new(APPLICATION, calls),
        }
    }

    pub(crate) fn over_http(&self) -> Import {
        let calls = HttpCalls::new(self.settings.urls().join(","));
        Import::new(APPLICATION, calls.api_key(&self.api_key))
    }

    /// Starts a node in memory with only this import, and waits until each journal has answered it.
    pub(crate) async fn client(&self, import: Import) -> Result<Node> {
        let client = Catga::builder().import(import.contract::<AccountsApi>()).start().await?;
        self.totals(&client).await?;
        Ok(client)
    }

    /// The totals of all journals.
    pub(crate) async fn totals(&self, client: &Node) -> Result<Totals> {
        let journals = if self.settings.layout == Layout::FourShards { SHARDS } else { 1 };
        let (shards, mut sum) = (accounts::shards(), Totals::default());
        for shard in 0..journals {
            let account = (0..u64::MAX).find(|account| shards.number_of(account) == Some(shard));
            let query = GetTotals { account: account.context("a shard has no account")? };
            let totals = client.ask(query).level(ReadLevel::Linearizable).await?;
            sum.credits += totals.credits;
            sum.debits += totals.debits;
        }
        Ok(sum)
    }
}
