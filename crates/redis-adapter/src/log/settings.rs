use std::collections::HashMap;
use std::sync::Arc;

use catga_journal::{Guarantees, Survives};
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

    /// Logs a warning if a failover may lose a record.
    pub(super) fn warn_of_replicas(&self, server: &Location) {
        if self.info.field("connected_slaves").is_some_and(|replicas| replicas != "0") {
            tracing::warn!(
                %server,
                "Redis replicates asynchronously, so that a failover to a replica may lose acknowledged commands"
            );
        }
    }

    /// Returns what a record survives.
    pub(super) fn guarantees(&self) -> Guarantees {
        let setting = |name: &str| self.config.get(name).map(String::as_str);
        let skips_syncs = setting("no-appendfsync-on-rewrite") == Some("yes");
        let (survives, remedy) = match setting("appendfsync") {
            _ if self.info.field("aof_enabled") != Some("1") => {
                (Survives::Nothing, "run Redis with `appendonly yes` and `appendfsync always`")
            }
            Some("always") if !skips_syncs => return Guarantees::new("redis", Survives::PowerLoss),
            Some("always") => {
                (Survives::ProcessEnd, "run Redis with `no-appendfsync-on-rewrite no`")
            }
            Some("no") => (Survives::ProcessEnd, "run Redis with `appendfsync always`"),
            // During a sync, Redis may acknowledge a write up to 2 s before writing it (`flushAppendOnlyFile` in
            // aof.c).
            Some(_) => (Survives::Nothing, "run Redis with `appendfsync always`"),
            None => (
                Survives::Nothing,
                "let Redis answer CONFIG GET, which must show `appendfsync always`",
            ),
        };
        Guarantees::weak("redis", survives, remedy)
    }
}
