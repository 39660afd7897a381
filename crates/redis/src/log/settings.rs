use std::collections::HashMap;
use std::sync::Arc;

use catga_journal::Survives;
use catga_tape::StoreError;
use redis::cmd;

use super::connections::Connections;
use super::info::Info;
use crate::location::Location;

/// The settings of a server that decide what a record survives.
pub(super) struct Settings {
    info: Info,
    /// Empty if the server forbids `CONFIG GET`.
    config: HashMap<String, String>,
}

impl Settings {
    /// Reads the settings.
    ///
    /// # Errors
    /// When the server cannot be reached, or may delete the records.
    pub(super) async fn read(connections: &Arc<Connections>) -> Result<Self, StoreError> {
        let info = Info(connections.run(cmd("INFO")).await?);
        info.check_eviction(&connections.server.location)?;
        info.check_append_only_file(&connections.server.location)?;
        let config = connections.run(cmd("CONFIG").arg("GET").arg("*appendfsync*").take());
        Ok(Self { info, config: config.await.unwrap_or_default() })
    }

    /// Returns what a record survives, and logs a warning for each way in which it may be lost.
    pub(super) fn survives(&self, server: &Location) -> Survives {
        if self.info.field("connected_slaves").is_some_and(|replicas| replicas != "0") {
            tracing::warn!(
                %server,
                "Redis replicates asynchronously, so that a failover to a replica may lose acknowledged commands"
            );
        }
        let setting = |name: &str| self.config.get(name).map(String::as_str);
        let skips_syncs = setting("no-appendfsync-on-rewrite") == Some("yes");
        let (survives, cause) = match setting("appendfsync") {
            _ if self.info.field("aof_enabled") != Some("1") => (
                Survives::Nothing,
                "runs with `appendonly no`: set `appendonly yes` and `appendfsync always`",
            ),
            Some("always") if !skips_syncs => return Survives::PowerLoss,
            Some("always") => {
                (Survives::ProcessEnd, "runs with `no-appendfsync-on-rewrite yes`: set it to `no`")
            }
            Some("no") => (Survives::ProcessEnd, "runs with `appendfsync no`: set it to `always`"),
            // During a sync, Redis may acknowledge a write up to 2 s before writing it (`flushAppendOnlyFile` in
            // aof.c).
            Some(_) => (Survives::Nothing, "runs with `appendfsync everysec`: set it to `always`"),
            None => (
                Survives::Nothing,
                "does not answer CONFIG GET: check that `appendfsync` is `always`",
            ),
        };
        let failure =
            if survives == Survives::Nothing { "a crash of Redis" } else { "a power failure" };
        tracing::warn!(%server, "{failure} may lose acknowledged commands, because Redis {cause}");
        survives
    }
}
