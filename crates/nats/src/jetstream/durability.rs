use catga_journal::Survives;
use catga_tape::StoreError;
use futures_util::future::join_all;

use super::monitor::{self, ServerSettings};
use super::stream::{JournalStream, StreamInfo};
use super::version;
use crate::NatsConnection;

/// What an acknowledged message of a stream survives, with the settings of its servers.
#[derive(Debug)]
pub(super) struct Durability {
    replicas: usize,
    /// The servers of the stream that acknowledge a message before they sync it.
    not_syncing: Vec<String>,
    /// The servers of the stream whose setting is unknown.
    unchecked: Vec<String>,
}

impl Durability {
    /// Asks the monitoring ports about the servers of `stream`.
    pub(super) async fn of(stream: &JournalStream, info: &StreamInfo) -> Result<Self, StoreError> {
        let servers: Vec<String> = match &info.cluster {
            Some(group) if !group.leader.is_empty() => {
                let followers = group.replicas.iter().map(|replica| replica.name.clone());
                followers.chain([group.leader.clone()]).collect()
            }
            _ => vec![stream.connection.client().server_info().server_name],
        };
        let known = ask_monitors(&stream.connection).await?;
        let (mut not_syncing, mut unchecked) = (Vec::new(), Vec::new());
        for server in servers {
            match known.iter().find(|settings| settings.name == server) {
                Some(settings) if settings.syncs => {}
                Some(_) => not_syncing.push(server),
                None => unchecked.push(server),
            }
        }
        Ok(Self { replicas: info.config.num_replicas, not_syncing, unchecked })
    }

    /// True if all servers of the stream are known to sync each message.
    pub(super) fn syncs(&self) -> bool {
        self.not_syncing.is_empty() && self.unchecked.is_empty()
    }

    pub(super) fn survives(&self) -> Survives {
        // Two replicas cannot tolerate the loss of either.
        match (self.replicas >= 3, self.syncs()) {
            (true, true) => Survives::Failover,
            (true, false) => Survives::Minority,
            (false, true) => Survives::PowerLoss,
            (false, false) => Survives::ProcessEnd,
        }
    }

    /// Warns of server settings and versions that weaken durability.
    pub(super) fn log(&self, stream: &JournalStream) {
        let (name, survives) = (&stream.name.stream, self.survives());
        if !self.not_syncing.is_empty() {
            tracing::warn!(
                stream = name, %survives, servers = self.not_syncing.join(","),
                "NATS acknowledges records before it syncs them, so a power failure may lose the last two minutes, or \
                 what sync_interval says: set `sync_interval: always` in its jetstream block"
            );
        } else if !self.unchecked.is_empty() {
            tracing::warn!(
                stream = name, %survives, servers = self.unchecked.join(","),
                "cannot tell whether NATS syncs records before it acknowledges them. By default a power failure may \
                 lose the last two minutes: set `sync_interval: always` in its jetstream block, and Nats__Monitor to \
                 the monitoring ports of all servers"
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
        let version = stream.connection.client().server_info().version;
        if self.replicas > 1 && version::may_lose_replicated_messages(&version) {
            tracing::warn!(
                version,
                "this release of NATS may lose acknowledged records when the leader of a stream changes: upgrade it \
                 to 2.12.6, 2.14 or later"
            );
        }
    }
}

/// The settings of the servers whose monitoring ports answer.
async fn ask_monitors(connection: &NatsConnection) -> Result<Vec<ServerSettings>, StoreError> {
    let monitors = connection.options().monitors.clone().unwrap_or_default();
    let asked = connection.spawn(async move {
        let answers = join_all(monitors.iter().map(monitor::ask)).await;
        monitors.into_iter().zip(answers).collect::<Vec<_>>()
    });
    let known = asked.await?.into_iter().filter_map(|(monitor, answer)| {
        let warn = |reason: &String| {
            tracing::warn!(%monitor, reason, "cannot read the settings of a NATS server: check Nats__Monitor");
        };
        answer.inspect_err(warn).ok()
    });
    Ok(known.collect())
}
