//! Finds out what a message of a stream survives, from the monitoring ports of the stream's servers.

use std::collections::BTreeMap;
use std::time::Duration;

use catga_journal::{Guarantees, Survives};
use catga_tape::StoreError;
use futures_util::future::join_all;
use parking_lot::Mutex;

use super::monitor;
use super::stream::{JournalStream, REPLICA_SILENCE, StreamInfo};
use super::version;
use crate::NatsConnection;

const LOG: &str = "jetstream";

const MONITOR_TIMEOUT: Duration = Duration::from_secs(2);

/// The timeout if all running servers have answered before. The port of a dead machine must not prolong a failover.
const RECHECK_TIMEOUT: Duration = Duration::from_millis(250);

/// Asks the monitoring ports of the servers, and remembers their answers.
#[derive(Debug, Default)]
pub(super) struct DurabilityCheck {
    /// Whether each server synced when it last answered, by its name.
    syncing: Mutex<BTreeMap<String, bool>>,
    logged: Mutex<Option<Durability>>,
}

/// A server of a stream.
struct Member {
    name: String,
    is_down: bool,
}

impl DurabilityCheck {
    /// Returns the durability of `stream`, and logs it if it has changed.
    pub(super) async fn run(
        &self,
        stream: &JournalStream,
        info: &StreamInfo,
    ) -> Result<Durability, StoreError> {
        let connection = &stream.connection;
        let members = members(connection, info);
        let is_recheck = self.unknown(&members).iter().all(|member| member.is_down);
        let timeout = if is_recheck { RECHECK_TIMEOUT } else { MONITOR_TIMEOUT };
        let silent_ports = self.ask_monitors(connection, timeout).await?;

        let unchecked = self.unchecked(stream, &members, silent_ports.len()).await?;
        let not_syncing = members
            .into_iter()
            .map(|member| member.name)
            .filter(|name| self.syncing.lock().get(name) == Some(&false))
            .collect();
        let replicas = info.config.num_replicas;
        let version = connection.client().server_info().version;
        let has_unsafe_elections = replicas > 1 && version::may_lose_replicated_messages(&version);
        let durability = Durability { replicas, not_syncing, unchecked, has_unsafe_elections };

        let former = self.logged.lock().replace(durability.clone());
        if former.as_ref() != Some(&durability) {
            for port in silent_ports {
                tracing::warn!(
                    port,
                    "cannot read the settings of a NATS server: if it runs, check Nats__Monitor"
                );
            }
            durability.log(stream);
        }
        Ok(durability)
    }

    /// The members that have never answered.
    fn unknown<'a>(&self, members: &'a [Member]) -> Vec<&'a Member> {
        let syncing = self.syncing.lock();
        members.iter().filter(|member| !syncing.contains_key(&member.name)).collect()
    }

    /// The names of the members that may acknowledge a message, although their setting is unknown. A minority that is
    /// down acknowledges none, so it does not count if there is a silent port for each.
    async fn unchecked(
        &self,
        stream: &JournalStream,
        all: &[Member],
        silent_ports: usize,
    ) -> Result<Vec<String>, StoreError> {
        let running = |all: &[Member]| -> Vec<String> {
            let running = self.unknown(all).into_iter().filter(|member| !member.is_down);
            running.map(|member| member.name.clone()).collect()
        };
        let unknown: Vec<String> =
            self.unknown(all).into_iter().map(|member| member.name.clone()).collect();
        if unknown.len() > silent_ports || 2 * unknown.len() >= all.len() {
            return Ok(unknown);
        }
        if running(all).is_empty() {
            return Ok(Vec::new());
        }

        // A server may have died or started a moment ago.
        let connection = &stream.connection;
        connection.thread().sleep(REPLICA_SILENCE).await;
        self.ask_monitors(connection, MONITOR_TIMEOUT).await?;
        let info = stream.info().await?;
        Ok(running(&members(connection, &info)))
    }

    /// Notes the answers, and describes each port that has given none.
    async fn ask_monitors(
        &self,
        connection: &NatsConnection,
        timeout: Duration,
    ) -> Result<Vec<String>, StoreError> {
        let ports = connection.options().monitors.clone().unwrap_or_default();
        let asked = connection.spawn(async move {
            let answers = join_all(ports.iter().map(|port| monitor::ask(port, timeout))).await;
            ports.into_iter().zip(answers).collect::<Vec<_>>()
        });
        let mut silent = Vec::new();
        for (port, answer) in asked.await? {
            match answer {
                Ok(server) => {
                    self.syncing.lock().insert(server.name, server.syncs);
                }
                Err(reason) => silent.push(format!("{port}: {reason}")),
            }
        }
        Ok(silent)
    }
}

fn members(connection: &NatsConnection, info: &StreamInfo) -> Vec<Member> {
    let Some(group) = info.cluster.as_ref().filter(|group| !group.leader.is_empty()) else {
        let name = connection.client().server_info().server_name;
        return vec![Member { name, is_down: false }];
    };
    let leader = Member { name: group.leader.clone(), is_down: false };
    let followers = group
        .replicas
        .iter()
        .map(|replica| Member { name: replica.name.clone(), is_down: replica.is_down() });
    followers.chain([leader]).collect()
}

/// What an acknowledged message of a stream survives, with the settings of its servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Durability {
    replicas: usize,
    /// The servers of the stream that acknowledge a message before they sync it.
    not_syncing: Vec<String>,
    /// The servers of the stream whose setting is unknown.
    unchecked: Vec<String>,
    /// True if this release of NATS may lose acknowledged messages when the leader of the stream changes.
    has_unsafe_elections: bool,
}

impl Durability {
    /// True if all servers of the stream are known to sync each message.
    pub(super) fn syncs(&self) -> bool {
        self.not_syncing.is_empty() && self.unchecked.is_empty()
    }

    pub(super) fn guarantees(&self) -> Guarantees {
        if self.has_unsafe_elections {
            let remedy = "upgrade NATS to 2.12.6, 2.14 or later";
            return Guarantees::weak(LOG, Survives::Nothing, remedy);
        }
        let remedy = "set `sync_interval: always` in the `jetstream` block of each NATS server, and Nats__Monitor to \
                      the monitoring ports of all of them";
        // Two replicas cannot tolerate the loss of either.
        match (self.replicas >= 3, self.syncs()) {
            (true, true) => Guarantees::new(LOG, Survives::Failover),
            (false, true) => Guarantees::new(LOG, Survives::PowerLoss),
            (true, false) => Guarantees::weak(LOG, Survives::Minority, remedy),
            (false, false) => Guarantees::weak(LOG, Survives::ProcessEnd, remedy),
        }
    }

    /// Names the servers that weaken durability, and warns of a setting that has no effect.
    fn log(&self, stream: &JournalStream) {
        let name = &stream.name.stream;
        if !self.syncs() {
            tracing::info!(
                stream = name,
                not_syncing = self.not_syncing.join(","),
                unchecked = self.unchecked.join(","),
                "these NATS servers are not known to sync records before they acknowledge them"
            );
        }
        let wanted = stream.connection.options().replicas;
        if let Some(wanted) = wanted.filter(|wanted| *wanted != self.replicas) {
            tracing::warn!(
                stream = name,
                replicas = self.replicas,
                wanted,
                "Nats__Replicas does not change an existing stream: use `nats stream edit --replicas`"
            );
        }
    }
}
