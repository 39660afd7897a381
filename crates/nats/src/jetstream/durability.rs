use catga_journal::{Guarantees, Survives};
use catga_tape::StoreError;
use futures_util::future::join_all;

use super::monitor::{self, ServerSettings};
use super::stream::{JournalStream, StreamInfo};
use super::version;
use crate::NatsConnection;

const LOG: &str = "jetstream";

/// What an acknowledged message of a stream survives, with the settings of its servers.
#[derive(Debug)]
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
        let replicas = info.config.num_replicas;
        let version = stream.connection.client().server_info().version;
        let has_unsafe_elections = replicas > 1 && version::may_lose_replicated_messages(&version);
        Ok(Self { replicas, not_syncing, unchecked, has_unsafe_elections })
    }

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
    pub(super) fn log(&self, stream: &JournalStream) {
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
